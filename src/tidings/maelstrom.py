"""`python -m tidings.maelstrom DESIGN`: the documented name of `tidings.challenge.node`."""

from tidings.challenge.node.launch import main

if __name__ == "__main__":
    main()
