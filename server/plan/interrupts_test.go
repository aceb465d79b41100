package plan

import (
	"testing"

	"github.com/provisionr/provisionr/internal/machine/interruption"
)

// The agent of db-1 predicts that two changed files each restart db.service. The plan merges both predictions into one sentence.
func TestRestartWithTwoReasonsIsAnnouncedOnce(t *testing.T) {
	e := &Sample{}
	for _, cause := range []string{"/a changes", "/b changes"} {
		restart := interruption.Restart([]string{"db.service"}, cause)[0]
		e.predictions = append(e.predictions, &prediction{sentence: interruption.Sentence(restart), value: restart, machines: []string{"db-1"}})
	}
	var got lineList
	e.addSentences(&got, nil)
	if want := "this will restart db.service on 1 machine (/a changes, /b changes)"; len(got) != 1 || got[0] != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
