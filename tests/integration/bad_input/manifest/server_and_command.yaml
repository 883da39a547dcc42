# FILE:4: server: cannot be combined with command; remove one of the keys
name: f
command: [./f]
server: [./f]
