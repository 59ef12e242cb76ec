import Glibc
import JepsenLite

let usage = """
  usage: jepsen-lite COMMAND [options]; jepsen-lite COMMAND --help says more

    run         real processes under faults, and a verdict on what clients saw
    compare     the same failure, seen by a cp keyspace and by ap ones
    stage       a cluster to break by hand
    replay      the faults of a run once more, or the fewest that matter
    judge       the checks of a run once more
    check       a verdict on a recorded history
    sim         the production cores in a simulation from a seed
    self-test   whether planted faults are caught
    moves       a crash of each node at each step of a move, in simulation
    gossip      how soon up to thousands of nodes know who is up, in simulation
    bench       how long the checkers take
    crash       kills, stops, wiped disks and bad bytes, one scenario after another
  """

let remaining = Array(CommandLine.arguments.dropFirst(2))
switch CommandLine.arguments.dropFirst().first {
case "run": exit(await RunCommand.run(remaining).rawValue)
case "compare": exit(await ComparisonCommand.run(remaining).rawValue)
case "stage": exit(await StageCommand.run(remaining).rawValue)
case "replay": exit(await ReplayCommand.run(remaining).rawValue)
case "judge": exit(JudgeCommand.run(remaining).rawValue)
case "check": exit(CheckCommand.run(remaining).rawValue)
case "sim": exit(await SimulationCommand.run(remaining).rawValue)
case "self-test": exit(await SelfTestCommand.run(remaining).rawValue)
case "moves": exit(MovesCommand.run(remaining).rawValue)
case "gossip": exit(GossipCommand.run(remaining).rawValue)
case "bench": exit(BenchCommand.run(remaining).rawValue)
case "crash": exit(await CrashCommand.run(remaining).rawValue)
case "--help", "-h":
  SimulationCommand.show(usage)
  exit(0)
case let other:
  SimulationCommand.say((other.map { "there is no command \($0)\n" } ?? "") + usage)
  exit(2)
}
