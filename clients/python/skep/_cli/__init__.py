"""`python -m skep`: the everyday commands, for machines without the full program skep.

The commands need only the standard library of macOS, Windows or Linux. Their manual is
docs/guides/deploy-from-any-machine.md.

- main.py runs a command, and parse.py and usage.py give it its arguments or its help.
- command_table.py is generated from the full program's table, cli/rows.
- commands.py names the function of each command. The other modules have those functions.
- apps.py runs, serves and deploys a Python file, also for the full program.
"""
