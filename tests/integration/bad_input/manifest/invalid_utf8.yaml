# FILE:2: invalid UTF-8; save the file as UTF-8
name: ÿþ
