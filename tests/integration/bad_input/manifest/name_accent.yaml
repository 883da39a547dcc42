# FILE:2: name: the function's name "zoë" may hold only a-z, 0-9, '.', '_' and '-', and starts with a letter or digit
name: zoë
runtime: c
handler: f
