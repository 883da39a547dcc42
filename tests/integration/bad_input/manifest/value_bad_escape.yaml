# FILE:6: an invalid escape in double quotes; write \\ for a backslash, or use single quotes
name: f
runtime: c
handler: f
env:
  A: "C:\dir"
