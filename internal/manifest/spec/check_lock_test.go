package spec_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// packageLock, which pins package versions, must be a keyword or an ID of 16 hexadecimal digits. A lock needs apt, and a mode that
// installs packages. Each case maps to a part of the expected error, or "<nil>".
func TestPackageLock(t *testing.T) {
	const debian = "os: {distribution: debian, release: '12'}, packageLock: "
	for settings, want := range map[string]string{
		debian + "0123456789012345":                                    "<nil>", // YAML would read these two IDs as numbers.
		debian + "1234567890123e45":                                    "<nil>",
		debian + "none, mode: audit":                                   "<nil>",
		debian + "default, mode: audit":                                "<nil>", // An exported manifest has this value.
		debian + "true":                                                "write auto",
		debian + "auto, mode: audit":                                   "installs nothing",
		"os: {distribution: fedora, release: '42'}, packageLock: auto": "uses dnf",
	} {
		_, err := spec.Parse("pool.yaml", []byte("{apiVersion: provisionr/v1, kind: Pool, metadata: {name: web}, spec: {"+settings+"}}"))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", settings, err, want)
		}
	}
}
