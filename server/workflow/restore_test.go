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

func TestRestoreSaysWhatBecameOfTheData(t *testing.T) {
	const run = "backups-web-restore-1"
	agent := "web-1 " + strings.Join(spec.BackupCommand(), " ") + " "
	for name, c := range map[string]struct{ cancelAt, failing, verbs, reason string }{
		"cancelled early": {"stop latest", "", "fetch stop discard", "was not replaced"},
		"cancelled late":  {"restore latest " + run, "", "fetch stop restore put-back discard", "has its earlier data"},
		"not put back":    {"restore latest " + run, "put-back " + run, "fetch stop restore put-back discard", "may have been replaced"},
		"failed":          {"", "restore latest " + run, "fetch stop restore discard", "exit 3"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				w.backUp(&provisionrv1.Backups{Paths: []string{"/srv"}})
				w.Until("the workflow exists", func(s *state.Snapshot) bool { return s.Workflow("backups-web-restore") != nil })
				w.fail(agent + c.failing)
				w.must(w.start("backups-web-restore", map[string]string{"machine": "web-1", "snapshot": "latest"}))
				if c.cancelAt != "" {
					w.untilStarted(agent + c.cancelAt)
					cancel := &raftlogv1.SteerRun{Run: run, Action: "cancel"}
					w.must(w.DoAs(admin("ann"), &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRun{SteerRun: cancel}}))
				}
				w.Until("the run has ended", func(s *state.Snapshot) bool { return runstate.Final(s.Run(run).GetState()) })
				var verbs []string
				for _, command := range w.commands() {
					verbs = append(verbs, strings.Fields(strings.TrimPrefix(command, agent))[0])
				}
				w.contains(strings.Join(verbs, " "), c.verbs)
				w.contains(w.Read().Run(run).GetReason(), c.reason)
			})
		})
	}
}
