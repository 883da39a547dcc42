# FILE:4: handler: "../prog" is not the path of a program inside the directory
name: f
runtime: c
handler: ../prog
