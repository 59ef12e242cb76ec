import Glibc
import JepsenCheck
import JepsenCrash
import JepsenRun
import JepsenSimulation
import JepsenSupport
import KVCommandLine

Console.reserveClosedStreams()

let usage = """
  usage: jepsen-lite COMMAND [options]; see jepsen-lite COMMAND --help for details

  Everyday commands:
    run         test real nodes under faults and check what the clients observed
    compare     compare cp and ap keyspaces under the same faults
    stage       start a local cluster and inject faults interactively
    check       check a recorded history
    replay      repeat the faults of a run, or shrink them to a minimal set
    judge       repeat the checks of a recorded run
    --version   print the version

  Commands for contributors:
    crash       run scenarios with kills, shutdowns, wiped disks and bad input
    sim         run the nodes' production code in a deterministic simulation
    moves       simulate a crash of each node at each step of a replica move
    gossip      simulate gossip convergence with up to thousands of nodes
    self-test   verify that the checks catch the planted faults
    bench       measure the speed of the checkers
  """

let remaining = Array(Console.arguments.dropFirst())
switch CommandLine.arguments.dropFirst().first {
case "run": exit(await RunCommand.run(remaining).rawValue)
case "compare": exit(await ComparisonCommand.run(remaining).rawValue)
case "stage": exit(await StageCommand.run(remaining).rawValue)
case "replay": exit(await ReplayCommand.run(remaining).rawValue)
case "judge": exit(await JudgeCommand.run(remaining).rawValue)
case "check": exit(await CheckCommand.run(remaining).rawValue)
case "sim": exit(await SimulationCommand.run(remaining).rawValue)
case "self-test": exit(await SelfTestCommand.run(remaining).rawValue)
case "moves": exit(await MovesCommand.run(remaining).rawValue)
case "gossip": exit(await GossipCommand.run(remaining).rawValue)
case "bench": exit(await BenchCommand.run(remaining).rawValue)
case "crash": exit(await CrashCommand.run(remaining).rawValue)
case "--version", "version":
  Terminal.show("jepsen-lite \(ToolVersion.current)")
  exit(0)
case "--help", "-h":
  Terminal.show(usage)
  exit(0)
case let other:
  Terminal.printError((other.map { "unknown command \($0)\n" } ?? "") + usage)
  exit(2)
}
