internal import KVSimulator

extension SimulationArguments {
  package static let help = """
    usage: jepsen-lite sim [options]

    Runs the production node and client code as a whole cluster in one process, in
    simulated time, and injects network, disk, process and clock faults. The same
    seed always gives the same run. A run that violates a guarantee is shrunk to
    the fewest faults that still reproduce it. Defaults are in parentheses.

    selecting runs
      --seeds A..B      range of seeds to run (1..20)
      --first           stop at the first seed with a violation
      --seconds N       simulated seconds of load and faults in each run (60)
      --profile NAME    workload and fault mix (cp); --profiles lists them
      --nodes N         cluster size, 3 or 5 (set by the profile)
      --jobs N          number of parallel runs (2)
      --go-on           continue a run after its first violation
      --no-shrink       do not shrink the faults of a failing run

    replaying one run
      --replay SEED     run only this seed
      --plan            print the numbered fault plan with its times
      --faults LIST     inject only the faults with these numbers in the plan;
                        3,7:120,12 means faults 3, 7 (for 120 ms) and 12;
                        'none' injects no faults
      --variant N       keep the faults but vary other random choices (0)
      --trace           print the event trace

    in a build with --traits PlantedFaults
      --plant FAULT     enable a deliberate bug that the checks must catch
      --plant list      list the planted faults

    examples
      jepsen-lite sim --seeds 1..1000 --seconds 20
      jepsen-lite sim --profile lease --first
      jepsen-lite sim --profile cp --replay 17 --plan

    exit codes: 0 passed, 1 violated, 2 usage, 3 unknown, 4 invalid run
    """

  package static var profileLines: [String] {
    SimulationProfile.names.map { name in
      let space = String(repeating: " ", count: max(1, 13 - name.utf8.count))
      return name + space + SimulationProfile.text(of: name)
    }
  }
}
