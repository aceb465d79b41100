package session

import (
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestLogsMaskEarlierValuesOfThePoolsSecrets(t *testing.T) {
	m := startServer(t, func(c *Config) { c.Secrets = openSecrets{} })
	m.log.mustCommit(t, putSecret("db", 1), putSecret("other", 1), apply(poolObject("app", &provisionrv1.PoolSpec{
		Size: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}, Files: []*provisionrv1.File{{Path: "/etc/db", Secret: "db"}},
	})))
	a := m.join(t, m.log.launch(t, "app", 1))
	m.log.mustCommit(t, putSecret("db", 2))
	a.mustConnect(m)
	got, done := "", make(chan error, 1)
	go func() {
		done <- m.Exec(t.Context(), a.id, "app-1", &provisionrv1.ExecRequest{Command: []string{"journalctl"}}, func(r *provisionrv1.ExecResponse) error {
			got += string(r.GetStdout())
			return nil
		})
	}()
	id := a.receive(func(m *agentv1.ServerMessage) bool { return m.GetExec() != nil }).GetExec().GetId()
	for _, out := range []*agentv1.ExecOutput{
		{Id: id, Event: &agentv1.ExecOutput_Stdout{Stdout: []byte("value 1 o")}},
		{Id: id, Event: &agentv1.ExecOutput_Stdout{Stdout: []byte("f db, value 1 of other, value")}},
		{Id: id, Event: &agentv1.ExecOutput_Exit{}},
	} {
		a.send(&agentv1.AgentMessage{Kind: &agentv1.AgentMessage_ExecOutput{ExecOutput: out}})
	}
	if err := <-done; err != nil || got != "[secret db], value 1 of other, value" {
		t.Errorf("got %q, %v", got, err)
	}
}
