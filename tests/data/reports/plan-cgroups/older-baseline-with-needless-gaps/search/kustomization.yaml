resources:
- https://git.example.invalid/shop/search//deploy?ref=v1
configMapGenerator:
- {name: search-settings, behavior: merge, literals: [theme=dark]}
replicas:
- {name: search, count: 2}
