# FILE:5: data_class: has no value; give it a value, or remove the key
name: f
runtime: c
handler: f
data_class:
