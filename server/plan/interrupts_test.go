package plan

import "testing"

// The agent of db-1 predicts that two changed files each restart db.service. The plan merges both predictions into one sentence.
func TestRestartWithTwoReasonsIsAnnouncedOnce(t *testing.T) {
	const a, b = "restart db.service: /a changes", "restart db.service: /b changes"
	e := &Sample{order: []string{a, b}, machines: map[string][]string{a: {"db-1"}, b: {"db-1"}}}
	var got lineList
	e.addSentences(&got, nil)
	if want := "this will restart db.service on 1 machine (/a changes, /b changes)"; len(got) != 1 || got[0] != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
