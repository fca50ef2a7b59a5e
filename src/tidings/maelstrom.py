"""`python -m tidings.maelstrom DESIGN`: the public entry point for `tidings.challenge.node`."""

from tidings.challenge.node.launch import main

if __name__ == "__main__":
    main()
