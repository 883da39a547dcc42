# FILE:2: aliases, anchors and tags are not allowed; put a value that starts with *, & or ! in quotes
name: !!python/object:os.system f
