# FILE:3: scaling.min: 2 is more than scaling.max, which is 1 (function b)
command: [cat]
scaling: {min: 2}
functions:
  a: {}
  b: {scaling: {max: 1}}
