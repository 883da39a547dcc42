# FILE:5: isolation: "vm" is not cell or gvisor
name: f
runtime: python
handler: f.py:run
isolation: vm
