# FILE:5: functions.a.data_class: has no value; give it a value, or remove the key
command: [cat]
data_class: phi
functions:
  a: {data_class: }
