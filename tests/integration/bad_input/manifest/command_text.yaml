# FILE:3: command: must be a list, such as [./program, arg]
name: f
command: ./f -x
