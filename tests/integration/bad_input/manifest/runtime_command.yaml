# FILE:3: runtime: set command: [...] instead
name: f
runtime: command
