"""`python -m skep`: the commands that an author needs, for machines without the program skep. docs/guides/deploy-from-any-machine.md is the manual.

The commands use private parts of the client. They need only the standard library of macOS, Windows or Linux.
"""
