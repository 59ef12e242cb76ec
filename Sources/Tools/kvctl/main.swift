import KVCommandLine

// Create no closures here, because those in main.swift are main-actor isolated.
Console.reserveClosedStreams()
LockWatchdog.runIfRequested(Console.arguments)
// An exit handler of libuv would wait for the name lookup of an endpoint that was not needed.
await Kvctl.run(Console.arguments).exitImmediately()
