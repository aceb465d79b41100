package updates

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestJudge(t *testing.T) {
	// Queries and responses are written in the protobuf text format.
	const fresh, stale, compare = "lists_age {} ", "lists_age {seconds: 700000} ", `package: "a" older_than: "1"`
	for _, c := range []struct {
		query, response, wantState string
		wantUnknown                bool
	}{
		{"", fresh, None, false},
		{"security: true", fresh, NoSecurity, false},
		{"", "", Unknown, true},
		{"", stale, Unknown, true},
		{"", "lists_age {seconds: -9000}", Unknown, true},
		{"", fresh + `error: "broken"`, Unknown, true},
		{"", stale + "pending: 1", Pending, true},
		{"", fresh + "pending: 2 security: 1", Security, false},
		{"", fresh + "restarts {}", Restart, false},
		{`package: "a"`, stale + "packages {}", Unknown, true},
		{compare, stale + "packages {} older: 1", Older, false},
		{compare, stale + "packages {} pending: 1", NotOlder, false},
		{compare, "packages {} restarts {}", Restart, false},
		{compare, "", NotInstalled, false},
	} {
		q, list := &agentv1.ListUpdates{}, &agentv1.UpdateList{}
		if prototext.Unmarshal([]byte(c.query), q) != nil || prototext.Unmarshal([]byte(c.response), list) != nil {
			t.Fatalf("cannot read %+v", c)
		}
		if got := Judge(q, list, false); got.State != c.wantState || (got.Unknown != "") != c.wantUnknown {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestRowsFoldAndPutTheWorstFirst(t *testing.T) {
	machines := []*provisionrv1.MachineUpdates{{Machine: "a-1", State: None}, {Machine: "a-2", State: None}, {Machine: "a-3", State: Unknown}}
	if rows := Rows(machines, false); len(rows) != 2 || rows[0].Machines != "a-3" || len(Rows(machines, true)) != 3 {
		t.Errorf("rows = %+v, want a-3 and then one row for the others, or three rows in full", rows)
	}
}
