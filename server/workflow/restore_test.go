package workflow

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// When the restore of a backup is cancelled or fails, the run's final message says what happened to the machine's data.
//
// A restore runs the agent's commands fetch (download the backup), stop (stop the services) and restore (replace the data). Its undo
// commands are put-back, which reinstates the previous data and runs only after a cancellation, and discard, which deletes the
// download.
func TestRestoreSaysWhatBecameOfTheData(t *testing.T) {
	const run = "backups-web-restore-1"
	commandPrefix := "web-1 " + strings.Join(spec.BackupCommand(), " ") + " "
	for name, c := range map[string]struct {
		cancelAt, failing     string // the backup command during which the run is cancelled, and the one that fails
		wantVerbs, wantReason string
	}{
		"cancelled early": {cancelAt: "stop latest", wantVerbs: "fetch stop discard", wantReason: "was not replaced"},
		"cancelled late": {
			cancelAt:  "restore latest " + run,
			wantVerbs: "fetch stop restore put-back discard", wantReason: "has its earlier data",
		},
		"not put back": {
			cancelAt: "restore latest " + run, failing: "put-back " + run,
			wantVerbs: "fetch stop restore put-back discard", wantReason: "may have been replaced",
		},
		"failed": {failing: "restore latest " + run, wantVerbs: "fetch stop restore discard", wantReason: "exit 3"},
	} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 2, func(w *testEnv) {
				w.setBackups(&provisionrv1.Backups{Paths: []string{"/srv"}})
				w.Until("the workflow exists", func(s *state.Snapshot) bool { return s.Workflow("backups-web-restore") != nil })
				w.failCommands(commandPrefix + c.failing)
				w.must(w.startWorkflow("backups-web-restore", map[string]string{"machine": "web-1", "snapshot": "latest"}))
				if c.cancelAt != "" {
					w.waitForCommand(commandPrefix + c.cancelAt)
					cancel := &raftlogv1.SteerRun{Run: run, Action: "cancel"}
					w.must(w.DoAs(admin("ann"), &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRun{SteerRun: cancel}}))
				}
				w.Until("the run has ended", func(s *state.Snapshot) bool { return runstate.Final(s.Run(run).GetState()) })
				var verbs []string
				for _, command := range w.commands() {
					verbs = append(verbs, strings.Fields(strings.TrimPrefix(command, commandPrefix))[0])
				}
				w.wantContains(strings.Join(verbs, " "), c.wantVerbs)
				w.wantContains(w.Read().Run(run).GetReason(), c.wantReason)
			})
		})
	}
}
