# FILE:4: handler: belongs with runtime, not with command
name: f
command: [./f]
handler: f.py:run
