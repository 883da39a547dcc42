# FILE:5: expected KEY: VALUE, with a space after the colon
name: f
runtime: c
handler: f
timeout:1s
image: a
