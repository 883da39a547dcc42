# FILE:5: isolation: has no value; give it a value, or remove the key
name: f
runtime: c
handler: f
isolation:
