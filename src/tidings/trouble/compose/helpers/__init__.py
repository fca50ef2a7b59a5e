"""Programs that run in containers: `tunnel` and `mirror`. They import only the standard library."""
