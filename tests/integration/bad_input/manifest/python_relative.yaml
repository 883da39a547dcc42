# FILE:5: python: is neither an absolute path, such as /opt/venv/bin/python, nor a name, such as python3.12
name: f
runtime: python
handler: f.py:run
python: venv/bin/python
