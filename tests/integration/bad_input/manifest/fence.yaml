# FILE:2: a Markdown fence; remove the line
```yaml
name: f
```
