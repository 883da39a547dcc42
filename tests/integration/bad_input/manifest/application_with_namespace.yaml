# FILE:4: application: must be a name, without a path or a namespace
name: f
command: [sh]
application: shop/orders
