"""Lists every port that listens, and tries to read and to write at each without credentials.

`own` has the table of our programs, which defaults.py checks. `packages` has that of the packages, each of whose tests calls
`check.check_packages`. A port that is in neither table fails the test.
"""
