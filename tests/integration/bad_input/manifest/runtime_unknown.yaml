# FILE:3: runtime: "ruby" is not python or c; for other languages, set command: [...]
name: f
runtime: ruby
handler: f.py:run
