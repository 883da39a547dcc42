# FILE:5: data_class: "secret" is not public, internal or phi
name: f
runtime: c
handler: f
data_class: secret
