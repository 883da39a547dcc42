"""`python -m skep`: the commands that an author needs, for machines without the program skep. docs/guides/deploy-from-any-machine.md is the manual.

The package is released together with skep.py, and uses its private parts. It needs only the standard library of macOS, Windows or Linux.
"""
