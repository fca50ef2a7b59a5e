"""`python -m tidings.image PROGRAM [ARGUMENTS]`, which the image's wrapper scripts run."""

from tidings.image.entry_point import main

main()
