# FILE:3: server: the first entry, the program, is empty
name: f
server: [""]
