internal import KVText

/// Generates a program's shell completion script from its commands. The script never runs the
/// program. File names are completed for the placeholders `FILE`, `DIR` and `PATH`.
package struct CompletionScript {
  package enum Shell: String, CaseIterable, Sendable { case bash, zsh, fish }

  private let program: String
  private let table: CompletionTable

  /// - Parameters:
  ///   - specs: The commands. Each name starts with `program`.
  ///   - leadingFlags: The flags that may come before the end of a command's name.
  package init(program: String, specs: [CommandSpec], leadingFlags: [Flag] = []) {
    self.program = program
    table = CompletionTable(specs, leadingFlags: leadingFlags)
  }

  package func text(for shell: Shell) -> String {
    switch shell {
    case .bash: bash
    case .zsh: zsh
    case .fish: fish
    }
  }

  // MARK: bash and zsh

  private var bash: String {
    #"""
    # bash completion for \#(program)
    \#(lookupFunction { $0.text })

    \#(searchFunction)

    _\#(program)() {
      local line=$COMP_LINE typed=() found=() files= index word
      # Bash also splits words at = and :, so join the parts again.
      for ((index = 0; index <= COMP_CWORD; index++)); do
        word=${COMP_WORDS[index]}
        if ((index == 0)) || [[ $line == [[:space:]]* ]]; then
          typed+=("$word")
        else
          typed[${#typed[@]} - 1]+=$word
        fi
        line=${line#*"$word"}
      done
      _\#(program)_search "${typed[@]:1}"
      COMPREPLY=()
      if [[ -n $files || $3 == [\<\>]* ]]; then
        compopt -o default
        return
      fi
      for word in "${found[@]}"; do
        if [[ $word == "$2"* ]]; then COMPREPLY+=("$word"); fi
      done
    }

    complete -F _\#(program) \#(program)

    """#
  }

  private var zsh: String {
    #"""
    #compdef \#(program)
    \#(lookupFunction { $0.help.isEmpty ? $0.text : "\($0.text):\($0.help)" })

    \#(searchFunction)

    _\#(program)() {
      local -a found
      local files=
      _\#(program)_search "${(@)words[2,CURRENT]}"
      [[ $PREFIX == -*=* ]] && compset -P 1 '*='
      if [[ -n $files ]]; then _files; else _describe \#(program) found; fi
    }

    # The script is either loaded from fpath on the first completion, or sourced.
    if [[ $funcstack[1] == _\#(program) && -n $CURRENT ]]; then
      _\#(program) "$@"
    else
      compdef _\#(program) \#(program)
    fi

    """#
  }

  private func lookupFunction(_ format: (CompletionTable.Word) -> String) -> String {
    let cases = table.rows.map { keys, candidates in
      let action =
        switch candidates {
        case .files: "files=1"
        case .words(let words):
          "found=(\(words.map { format($0).shellWord }.joined(separator: " ")))"
        }
      return "    \(keys.map(\.shellWord).joined(separator: " | \\\n    ")))\n      \(action) ;;"
    }
    return """
      _\(program)_lookup() {
        found=() files=
        case $1 in
      \(cases.joined(separator: "\n"))
          *) return 1 ;;
        esac
      }
      """
  }

  private var searchFunction: String {
    #"""
    # Sets found or files to the candidates for the last argument.
    _\#(program)_search() {
      local name=\#(program) position=0 flag= literal=
      while (($# > 1)); do
        if [[ -n $flag ]]; then
          flag=
        elif [[ -z $literal && $1 == -- ]]; then
          literal=1
        elif [[ -z $literal && $1 == -[^0-9]* ]]; then
          if _\#(program)_lookup "${name}:$1"; then flag=$1; fi
        elif ((position == 0)) && _\#(program)_lookup "$name ${1}:flags"; then
          name="$name $1"
        else
          position=$((position + 1))
        fi
        shift
      done
      if [[ -n $flag ]]; then
        _\#(program)_lookup "${name}:$flag"
      elif [[ -z $literal && $1 == -*=* ]]; then
        _\#(program)_lookup "${name}:${1%%=*}"
      elif [[ -z $literal && $1 == -* ]]; then
        _\#(program)_lookup "${name}:flags"
      else
        _\#(program)_lookup "${name}:$position" || _\#(program)_lookup "${name}:rest"
      fi
    }
    """#
  }

  // MARK: fish

  private var fishCases: String {
    func quoted(_ text: String) -> String {
      "'" + text.map { "'\\".contains($0) ? "\\\($0)" : String($0) }.joined() + "'"
    }
    return table.rows.map { keys, candidates in
      let action =
        switch candidates {
        case .files: "__fish_complete_path \"$argv[2]\""
        case .words([]): "true"
        case .words(let words):
          #"printf '%s\t%s\n' "#
            + words.map { "\(quoted($0.text)) \(quoted($0.help))" }.joined(separator: " ")
        }
      return "    case \(keys.map(quoted).joined(separator: " \\\n      "))\n      \(action)"
    }.joined(separator: "\n")
  }

  private var fish: String {
    #"""
    # fish completion for \#(program)
    function __\#(program)_lookup
      switch $argv[1]
    \#(fishCases)
        case '*'
          return 1
      end
      return 0
    end

    function __\#(program)_search
      set -l name \#(program)
      set -l position 0
      set -l flag
      set -l literal
      set -l current (commandline -ct)
      for word in (commandline -opc)[2..]
        if test -n "$flag"
          set flag
        else if test -z "$literal"; and test "$word" = --
          set literal 1
        else if test -z "$literal"; and string match -qr -- '^-[^0-9]' $word
          __\#(program)_lookup "$name:$word" >/dev/null; and set flag $word
        else if test $position = 0; and __\#(program)_lookup "$name $word:flags" >/dev/null
          set name "$name $word"
        else
          set position (math $position + 1)
        end
      end
      if test -n "$flag"
        __\#(program)_lookup "$name:$flag" "$current"
      else if test -z "$literal"; and string match -q -- '-*=*' "$current"
        set -l parts (string split -m 1 -- = $current)
        printf '%s\n' $parts[1]=(__\#(program)_lookup "$name:$parts[1]" "$parts[2]")
      else if test -z "$literal"; and string match -q -- '-*' "$current"
        __\#(program)_lookup "$name:flags"
      else
        __\#(program)_lookup "$name:$position" "$current"
        or __\#(program)_lookup "$name:rest" "$current"
      end
    end

    complete -c \#(program) -f -a '(__\#(program)_search)'

    """#
  }
}
