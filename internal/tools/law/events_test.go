package law

import (
	"path/filepath"
	"regexp"
	"testing"
)

// TestEventsComeFromTheTable closes the way round the types of internal/event, which is to fill in the proto message by hand.
func TestEventsComeFromTheTable(t *testing.T) {
	literal := regexp.MustCompile(`provisionrv1\.Event\{\s*\w+:`)
	for _, p := range packages(t) {
		// The package rules copies the events that commands carry.
		if !isUnder(p.ImportPath, "server") || isUnder(p.ImportPath, "server/cluster/fsm/rules") {
			continue
		}
		for _, name := range p.GoFiles {
			if literal.MatchString(readPage(t, filepath.Join(p.Dir, name))) {
				t.Errorf("%s/%s makes an event by hand: declare it in internal/event/table.go, and call its New", p.ImportPath, name)
			}
		}
	}
}
