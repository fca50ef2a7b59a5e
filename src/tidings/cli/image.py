"""`python -m tidings.cli.image`, the name of `tidings.image` in released Dockerfiles."""

from tidings.image.entry_point import main

if __name__ == "__main__":
    main()
