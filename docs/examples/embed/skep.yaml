name: embed
runtime: python
handler: main.py:handle
packages: {python: requirements.txt, models: [sentence-transformers/all-MiniLM-L6-v2]}
snapshot: memory
