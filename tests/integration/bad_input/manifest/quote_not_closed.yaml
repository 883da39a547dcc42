# FILE:5: a quote is not closed
name: f
runtime: c
handler: f
image: "a
timeout: 1s
