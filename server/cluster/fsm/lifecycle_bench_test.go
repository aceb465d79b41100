package fsm

import (
	"crypto/sha256"
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func digest(of ...any) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, of...))) }

// machineID returns the ID of a slot's machine. Like real IDs, the IDs are not in slot order.
func machineID(index int) string { return "m-" + digest(index)[:16] }

// statusReport is a report without proofs.
func statusReport(index int, hash string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
		Id:    machineID(index),
		Agent: &provisionrv1.AgentStatus{Version: "1.0.0", BootId: hash[:36], DesiredHash: hash, ProvenHash: &hash, Converged: true},
	}}}
}

// fullReport has facts, twelve proofs about the machine, and two about each of four peers.
func fullReport(index, size int, hash string) *raftlogv1.Command {
	c := statusReport(index, hash)
	r := c.GetReportMachine()
	r.Facts = &provisionrv1.Facts{OsRelease: "Debian 13", Kernel: "6.12.0", VpnPublicKey: digest(index)[:42] + "A="}
	for i := range 20 {
		p := &provisionrv1.Proof{
			Machine: r.GetId(), Assumption: fmt.Sprint("assumption.", i), State: provisionrv1.ProofState_PROOF_STATE_PROVEN,
			Expected: fmt.Sprint("assumption ", i, " is as desired"), Found: "everything is as desired", DesiredHash: hash,
		}
		if i >= 12 {
			p.Machine = machineID((index+i/2-6)%size + 1)
		}
		r.Proofs = append(r.Proofs, p)
	}
	return c
}

// forAll applies one command for each slot, in entries of 16.
func (w *fixture) forAll(size int, command func(index int) *raftlogv1.Command) {
	for first := 1; first <= size; first += 16 {
		var commands []*raftlogv1.Command
		for i := first; i < first+16 && i <= size; i++ {
			commands = append(commands, command(i))
		}
		for _, r := range w.apply(commands...) {
			if r.Err != nil {
				w.t.Fatalf("%v", r.Err)
			}
		}
		w.log = nil
	}
}

func processTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkLifecycle measures the CPU time for each machine of a pool in a VPN, from its creation to its end, and the memory that it takes.
// The times include making the commands.
func BenchmarkLifecycle(b *testing.B) {
	for _, size := range []int{1000, MaxPoolSize - 1} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			for b.Loop() {
				measureLifecycle(b, size)
			}
		})
	}
}

func measureLifecycle(b *testing.B, size int) {
	empty, w := liveHeap(), newCluster(b)
	stage := func(name string, f func()) {
		began := processTime()
		f()
		b.ReportMetric(float64((processTime()-began).Microseconds())/float64(size), name+"-µs/machine")
	}
	stageForAll := func(name string, commands ...func(int) *raftlogv1.Command) {
		stage(name, func() {
			for _, c := range commands {
				w.forAll(size, c)
			}
		})
	}
	phase := func(to, from provisionrv1.Phase) func(int) *raftlogv1.Command {
		return func(i int) *raftlogv1.Command { return toPhase(machineID(i), to, from) }
	}
	p := pool("a", uint32(size))
	p.GetPool().Spec.Vpn = &provisionrv1.PoolVpn{Name: "mesh"}
	w.mustApply(put(network("local", "10.88.0.0/16"), p, &provisionrv1.Object{Kind: &provisionrv1.Object_Vpn{Vpn: &provisionrv1.Vpn{
		Metadata: &provisionrv1.Metadata{Name: "mesh"}, Spec: &provisionrv1.VpnSpec{Cidr: "10.90.0.0/16"},
	}}}))
	stageForAll("create", func(i int) *raftlogv1.Command { return create(machineID(i), "a", uint32(i), 1) })
	stageForAll("start", func(i int) *raftlogv1.Command {
		c := launch(machineID(i), 1)
		c.GetBeginLaunch().Deadline = timestamppb.New(start)
		l := c.GetBeginLaunch().GetLaunch()
		l.Os, l.Hardware = &provisionrv1.OperatingSystem{Distribution: "debian"}, &provisionrv1.Hardware{Cpus: 2}
		l.Seed = &provisionrv1.Seed{
			CaPins: []string{digest()}, ApiEndpoints: []string{"192.0.2.1:7443"}, AgentEndpoints: []string{"192.0.2.1:7444"},
			AgentSha256: map[string]string{"amd64": digest(), "arm64": digest()},
		}
		return c
	}, phase(booting, launching), func(i int) *raftlogv1.Command { return bind(machineID(i), 1, digest(i)) }, phase(converging, booting))
	stageForAll("prove", func(i int) *raftlogv1.Command { return fullReport(i, size, digest(i, 1)) }, phase(ready, converging))
	stageForAll("change", func(i int) *raftlogv1.Command { return statusReport(i, digest(i, 2)) })
	stageForAll("reconnect", func(i int) *raftlogv1.Command { return fullReport(i, size, digest(i, 2)) })
	stage("resize", func() {
		w.mustApply(scale("a", uint32(size+1)))
		var ids []string
		for i := 1; i <= size; i++ {
			if ids = append(ids, machineID(i)); len(ids) == state.MaxProvenTogether || i == size {
				w.mustApply(recordProven("a", 2, ids...))
				ids = nil
			}
		}
	})
	b.ReportMetric((liveHeap()-empty)/1024/float64(size), "KB/machine")
	var saved strings.Builder
	stage("save", func() {
		if err := w.store.Read().Save(&saved); err != nil {
			b.Fatal(err)
		}
	})
	stage("restore", func() {
		if err := w.fsm.Restore(strings.NewReader(saved.String())); err != nil {
			b.Fatal(err)
		}
	})
	saved.Reset()
	b.ReportMetric((liveHeap()-empty)/1024/float64(size), "restored-KB/machine")
	w.mustApply(remove("pools", "a"))
	stageForAll("delete", phase(terminating, ready), phase(gone, terminating))
}
