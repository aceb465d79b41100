package spec_test

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
)

var update = flag.Bool("update", false, "write the golden files anew")

// Each manifest in testdata/bad must be rejected with exactly the messages and positions in its golden file.
func TestMalformed(t *testing.T) {
	files, err := filepath.Glob("testdata/bad/*.yaml")
	if err != nil || len(files) < 45 {
		t.Fatalf("found %d malformed manifests (error %v), want at least 45", len(files), err)
	}
	// Golden files have a placeholder for the list of all proofs, so that adding a proof does not change them.
	proofs := spec.Assumptions()
	last := len(proofs) - 1
	allProofs := strings.Join(proofs[:last], ", ") + " and " + proofs[last]
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".yaml"), func(t *testing.T) {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			objects, err := spec.Parse(filepath.Base(file), data)
			if err == nil || objects != nil {
				t.Fatalf("got objects %v, want only an error", objects)
			}
			var problems spec.Problems
			if !errs.Is(err, errs.Invalid) || !errors.As(err, &problems) {
				t.Fatalf("%T %v is not of kind invalid with problems", err, err)
			}
			got := strings.ReplaceAll(err.Error(), allProofs, "ALL_PROOFS") + "\n"
			golden := strings.TrimSuffix(file, ".yaml") + ".golden"
			if *update {
				if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			want, readErr := os.ReadFile(golden)
			if readErr != nil {
				t.Fatal(readErr)
			}
			if diff := cmp.Diff(string(want), got); diff != "" {
				t.Error(diff)
			}
		})
	}
}
