# FILE:2: runtime: is missing; set runtime: python, runtime: c or command: [...]
name: f
handler: f.py:run
