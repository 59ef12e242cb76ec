import KVCommandLine

// Create no closures here, because those in main.swift are main-actor isolated.
Console.reserveClosedStreams()
Bench.run(Console.arguments).exit()
