package consensus

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

// BenchmarkLogStore measures the log with and without its journal: docs/adr/0001-raft-log-store.md. One operation stores a
// batch of entries of 256 bytes durably. TMPDIR must be on the disk to measure.
func BenchmarkLogStore(b *testing.B) {
	for name, level := range map[string]uint32{"bolt": 0, "journal": journalLevel} {
		for _, batch := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/batch-%d", name, batch), func(b *testing.B) {
				store, err := openLogStore(b.TempDir())
				if err != nil {
					b.Fatal(err)
				}
				defer store.Close()
				store.snapshotLevel.Store(level)
				data := make([]byte, 256)
				entries := make([]*raft.Log, batch)
				var index uint64
				for b.Loop() {
					for i := range entries {
						index++
						entries[i] = &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data}
					}
					if err := store.StoreLogs(entries); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.N*batch)/b.Elapsed().Seconds(), "entries/s")
			})
		}
	}
}
