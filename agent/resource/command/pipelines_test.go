package command_test

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestFailureEarlyInAPipelineFailsTheScript(t *testing.T) {
	for script, wantError := range map[string]string{
		"(exit 2) | cat":                        "the exit codes are 2 0",
		"f() { true | false | cat; true; }; f":  "the exit codes are 0 1 0",
		"true | cat; false && true":             "exit 1",
		"yes | head -n 1":                       "",
		"if false | grep x; then exit 3; fi":    "",
		"{ false || true; } | cat":              "",
		`test "$(echo -n {a,b} | cat)" = {a,b}`: "",
		"#!/bin/sh\nfalse | cat":                "",
	} {
		t.Run(script, func(t *testing.T) {
			m := newMachine(t)
			hosttest.Write(t, m.Host, "/bin/bash", "")
			c := &agentv1.Command{Run: script, Test: "test -e var/lib/provisionr-agent/commands/one.log"}
			m.expect(c, wantError, "")
		})
	}
}
