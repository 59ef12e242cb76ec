import KVCommandLine

// Keep this file to a single call, because closures created in main.swift are main-actor isolated.
Bench.run(Array(CommandLine.arguments.dropFirst())).exit()
