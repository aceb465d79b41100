package command

import (
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/manifest/shebang"
)

// pipelineCheck makes bash behave like the machine's sh, and end the script after a pipeline whose last program has hidden the failure
// of an earlier one. The option pipefail would not do: it also fails a program that was only cut off by SIGPIPE, as in yes | head, and
// changes the outcome of conditions.
const pipelineCheck = `#!/bin/bash
set -T +B; shopt -s inherit_errexit; [ /bin/sh -ef /bin/bash ] || shopt -s xpg_echo; ` +
	`trap 'case " ${PIPESTATUS[*]/#141/0}" in *" "[1-9]*" 0") ` +
	`echo "a program in a pipeline has failed: the exit codes are ${PIPESTATUS[*]}" >&2; exit 1;; esac' DEBUG
`

// checkingPipelines returns a script that fails if any program in one of its pipelines does. sh cannot tell, so such a script runs with
// bash.
func checkingPipelines(h *host.Host, script string) string {
	if !shebang.PipelinesAreChecked(script) || !hasBash(h) {
		return script
	}
	// The check precedes each command, so one must follow the last pipeline.
	return pipelineCheck + script + "\n\nexit $?"
}

func hasBash(h *host.Host) bool {
	_, err := os.Stat(filepath.Join(h.Root, "/bin/bash"))
	return err == nil
}
