import KVCommandLine

Console.reserveClosedStreams()
NodeMain.run(Console.arguments)
