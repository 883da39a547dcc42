# FILE:3: command[1]: must be a single value; if it contains brackets or ": ", put it in quotes
name: f
command: [./f, {a: b}]
