//go:build machine

package controlplane

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	linearizable = provisionrv1.Consistency_CONSISTENCY_LINEARIZABLE
	// valuePrefix makes written values recognisable in the servers' files.
	valuePrefix = "written-"
	// pace is the interval between the operations of one client.
	pace = 100 * time.Millisecond
)

// register is the single value that the test's clients read and write concurrently, so that their history can be checked for
// linearizability. It is stored as a TXT record, together with the generation of its DNS zone. The generation counts the writes, so a
// write that is lost or applied twice is detected even after it has been overwritten.
type register struct {
	value      string
	generation uint64
}

func zone(name string, records ...*provisionrv1.StaticRecord) []*provisionrv1.Object {
	return []*provisionrv1.Object{{Kind: &provisionrv1.Object_Zone{Zone: &provisionrv1.Zone{
		ApiVersion: "provisionr/v1", Kind: "Zone", Metadata: &provisionrv1.Metadata{Name: name},
		Spec: &provisionrv1.ZoneSpec{Domain: name + ".test", Records: records},
	}}}}
}

func (n *node) write(ctx context.Context, value string) error {
	_, err := provisionrv1.NewManifestServiceClient(n.conn).Apply(ctx, &provisionrv1.ApplyRequest{
		RequestId: value, Objects: zone("register", &provisionrv1.StaticRecord{Name: "value", Text: []string{value}}),
	})
	return err
}

func (n *node) read(ctx context.Context) (register, error) {
	r, err := provisionrv1.NewInfraServiceClient(n.conn).ListZones(ctx, &provisionrv1.ListInfraRequest{Consistency: linearizable})
	for _, z := range r.GetZones() {
		if z.GetMetadata().GetName() == "register" {
			return register{z.GetSpec().GetRecords()[0].GetText()[0], z.GetMetadata().GetGeneration()}, nil
		}
	}
	return register{}, err
}

// history records operations. The input of a write is its value; a read has none.
type history struct {
	start      time.Time
	mu         sync.Mutex
	operations []porcupine.Operation
}

func (h *history) add(called time.Time, input, output any) {
	returned := time.Since(h.start)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.operations = append(h.operations, porcupine.Operation{Input: input, Output: output, Call: int64(called.Sub(h.start)), Return: int64(returned)})
}

func (h *history) read(ctx context.Context, n *node) error {
	called := time.Now()
	r, err := n.read(ctx)
	if err == nil {
		h.add(called, nil, r)
	}
	return err
}

// write retries one request id on one server after another until it is acknowledged, so that no outcome stays unknown.
func (h *history) write(ctx context.Context, nodes []*node, n *node) {
	called, value := time.Now(), valuePrefix+rand.Text()
	for timeout := time.Second; ctx.Err() == nil; n, timeout = nextNode(nodes, n), timeout+pace {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := n.write(attempt, value)
		cancel()
		if err == nil {
			h.add(called, value, nil)
			return
		}
		<-time.After(pace)
	}
}

// underLoad runs a scenario while each server has a writer and a reader, and fails the test unless their history is
// linearizable. It returns the number of acknowledged writes.
func (c *cluster) underLoad(scenario func()) (writes uint64) {
	c.t.Helper()
	initial, h := c.register(), &history{start: time.Now()}
	calls, abort := context.WithCancel(c.t.Context())
	defer abort()
	running, stop := context.WithCancel(calls)
	defer stop()
	var clients sync.WaitGroup
	for _, n := range c.nodes {
		for _, operation := range []func(){func() { h.write(calls, c.nodes, n) }, func() { _ = h.read(running, n) }} {
			clients.Go(func() {
				for tick := time.Tick(pace); running.Err() == nil; <-tick {
					operation()
				}
			})
		}
	}
	scenario()
	stop()
	defer time.AfterFunc(waitTimeout, abort).Stop()
	if clients.Wait(); calls.Err() != nil {
		c.t.Fatal("a write was never acknowledged")
	}
	for _, n := range c.nodes {
		eventually(c.t, n.name+" answers the final read", func(ctx context.Context) error { return h.read(ctx, n) })
	}
	check(c.t, h.verify(initial))
	return c.register().generation - initial.generation
}

func (c *cluster) register() (r register) {
	eventually(c.t, "the register is read", func(ctx context.Context) (err error) {
		r, err = c.nodes[0].read(ctx)
		return err
	})
	return r
}

func (h *history) verify(initial register) error {
	model := porcupine.Model{
		Init: func() any { return initial },
		Step: func(state, input, output any) (bool, any) {
			if value, isWrite := input.(string); isWrite {
				return true, register{value, state.(register).generation + 1}
			}
			return output == state, state
		},
	}
	result, info := porcupine.CheckOperationsVerbose(model, h.operations, waitTimeout)
	if result == porcupine.Ok {
		return nil
	}
	const report = "bin/history.html"
	return errors.Join(fmt.Errorf("the linearizability check of %d operations says %s; see %s", len(h.operations), result, report),
		porcupine.VisualizePath(model, info, "../../"+report))
}
