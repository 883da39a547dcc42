# FILE:3: runtime: cannot be combined with command; remove one of the keys
name: f
runtime: c
command: [./f]
