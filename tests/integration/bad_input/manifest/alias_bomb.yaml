# FILE:2: aliases, anchors and tags are not allowed; put a value that starts with *, & or ! in quotes
a: &a [x, x, x, x, x, x, x, x, x]
b: &b [*a, *a, *a, *a, *a, *a, *a, *a, *a]
c: [*b, *b, *b, *b, *b, *b, *b, *b, *b]
