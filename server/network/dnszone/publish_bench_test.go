package dnszone_test

import (
	"log/slog"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

// newFullCluster returns a state with the maximum number of machines, its state machine, and a publisher that has published it.
func newFullCluster(b *testing.B) (*state.Store, *fsm.FSM, *dnszone.Publisher) {
	store := state.New()
	machine := fsm.New(store, fsm.Level, slog.New(slog.DiscardHandler))
	if err := machine.Restore(manyHosts(b)); err != nil {
		b.Fatal(err)
	}
	p, err := dnszone.NewPublisher(dnszone.PublisherConfig{State: store, Answers: discard{}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	if _, err := p.Publish(b.Context(), store.Read()); err != nil {
		b.Fatal(err)
	}
	return store, machine, p
}

type discard struct{}

func (discard) Set([]*zone.Zone) error { return nil }

// BenchmarkPublish measures how long the publisher takes to update the zones after one of 100,000 machines becomes ready at a new
// address.
func BenchmarkPublish(b *testing.B) {
	store, machine, p := newFullCluster(b)
	w := &testCluster{t: b, store: store, fsm: machine, index: 1}
	var times []time.Duration
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		b.StopTimer()
		if i == changeable { // All machines are ready, so start again.
			store, machine, p = newFullCluster(b)
			w, i = &testCluster{t: b, store: store, fsm: machine, index: 1}, 0
		}
		w.mustApply(newChange(i).command())
		i++
		s := store.Read()
		b.StartTimer()
		begin := time.Now()
		rebuilt, err := p.Publish(b.Context(), s)
		times = append(times, time.Since(begin))
		if err != nil || rebuilt {
			b.Fatalf("built anew: %v, %v", rebuilt, err)
		}
	}
	slices.Sort(times)
	b.ReportMetric(float64(times[len(times)/2].Microseconds()), "µs-p50")
	b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), "µs-p99")
	// Measure the memory of the publisher's index for incremental updates by dropping it.
	with := heap()
	p.Forget()
	b.ReportMetric(float64(with-heap())/1024, "index-KiB")
	runtime.KeepAlive(p)
}

func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// BenchmarkBuildAll builds the zones of 100,000 hosts.
func BenchmarkBuildAll(b *testing.B) {
	store, _, _ := newFullCluster(b)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := dnszone.Build(store.Read(), dnszone.Config{}); err != nil {
			b.Fatal(err)
		}
	}
}
