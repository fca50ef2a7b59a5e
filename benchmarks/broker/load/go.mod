module example.invalid/tidings-load

go 1.27.0
