# FILE:4: before_snapshot: needs snapshot: memory
name: f
server: [./engine]
before_snapshot: [./sleep]
