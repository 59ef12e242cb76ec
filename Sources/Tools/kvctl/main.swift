import KVCommandLine

// Create no closures here, because those in main.swift are main-actor isolated.
Console.reserveClosedStreams()
await Kvctl.run(Console.arguments).exit()
