import Glibc
import KVCommandLine

// RocksDB has no option for the mode of its files.
umask(0o077)
Console.reserveClosedStreams()
NodeMain.run(Console.arguments)
