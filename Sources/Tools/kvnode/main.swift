import KVCommandLine

Console.reserveClosedStreams()
NodeMain.run(Array(CommandLine.arguments.dropFirst()))
