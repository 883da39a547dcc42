# FILE:6: a tab; YAML needs spaces
name: f
runtime: python
handler: f.py:run
scaling:
	max: 3
