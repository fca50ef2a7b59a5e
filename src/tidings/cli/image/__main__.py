"""`python -m tidings.cli.image PROGRAM [ARGUMENTS]`, which the image's wrapper scripts run."""

from tidings.cli.image.entry_point import main

main()
