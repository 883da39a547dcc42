# FILE:5: after_restore: the first entry, the program, is empty
name: f
server: [./engine]
snapshot: memory
after_restore: [""]
