# FILE:5: startup_timeout: 25h is out of range; 100ms to 24h are allowed
name: f
runtime: python
handler: f.py:run
startup_timeout: 25h
