//go:build machine

package backup

//test:run long

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/seaweedtest"
)

// startSeaweedFS starts an S3 server that checks signatures, and returns a destination in an empty bucket.
func startSeaweedFS(t *testing.T) string {
	setCredentials(t) // The server takes its administrator from the same variables.
	destination := "s3://backups/eu/prod?region=eu-west-1&endpoint=http://" + seaweedtest.Start(t)
	b, _ := parseBucket(destination)
	if err := discard(b.call(t.Context(), "PUT", "", nil)); err != nil {
		t.Fatalf("cannot create the bucket: %v", err)
	}
	return destination
}

func TestSeaweedFS(t *testing.T) {
	destination := startSeaweedFS(t)
	s, _ := newHourlyScheduler(destination)
	t.Run("backup and retention", func(t *testing.T) { checkRetention(t, destination) })
	t.Run("wrong secret", func(t *testing.T) {
		t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
		if _, err := s.backUpIfDue(t.Context(), source); err == nil || !strings.Contains(err.Error(), "SignatureDoesNotMatch") {
			t.Errorf("got %v, want SignatureDoesNotMatch", err)
		}
	})
	t.Run("more than one page", func(t *testing.T) {
		for i := range pageSize + 1 {
			if err := s.store.put(t.Context(), fmt.Sprint("many_", i), nil); err != nil {
				t.Fatal(err)
			}
		}
		if names, err := s.store.list(t.Context(), "many_"); len(names) != pageSize+1 {
			t.Errorf("%d names: %v, want %d", len(names), err, pageSize+1)
		}
	})
}
