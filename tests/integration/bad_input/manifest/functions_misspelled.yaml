# FILE:2: function: unknown key; did you mean functions?
function: {a: {}}
