package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/client"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	managedFile = "/etc/app/app.conf"
	fileSize    = 2048
	// agentsPerChild keeps a child's descriptors and pauses for garbage collection small.
	agentsPerChild = 1000
	// parallel bounds the adoptions, scrapes and handshakes that are in flight.
	parallel = 16
)

const infrastructure = `
{apiVersion: provisionr/v1, kind: Provider, metadata: {name: metal}, spec: {static: {}}}
---
{apiVersion: provisionr/v1, kind: Network, metadata: {name: rack}, spec: {provider: metal, cidr: 198.19.0.0/16, gateway: 198.19.0.1}}
`

const poolManifest = `---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: %s}
spec:
  size: %d
  provider: metal
  network: rack
  os: {distribution: debian, release: "12"}
  packages: [nginx-light]
  services: [nginx]
  firewall: {rules: [{name: http, ports: ["80"], from: [any]}]}
  files: [{path: %s, %s}]
  rollout: {healthyFor: 0s}
`

// fleet is a server with its machines.
type fleet struct {
	settings
	*results
	server   *server
	children []*child
	// poolSizes are the desired sizes. Only the first pool grows.
	poolSizes []int
	adopted   atomic.Uint32

	// emptyKiB is the server's memory before it had machines.
	emptyKiB float64
	// bareCPU is what a broadcast costs the bare server, and bareKiB its memory for a client. Both are 0 if it has not run.
	bareCPU time.Duration
	bareKiB float64
	// unfinished is set while the work of a scenario may be left over.
	unfinished bool
}

func newFleet(ctx context.Context, s settings, r *results) (*fleet, error) {
	s.serverDir, s.machinesDir = filepath.Join(s.serverDir, r.label), filepath.Join(s.machinesDir, r.label)
	if err := cmp.Or(os.Mkdir(s.serverDir, 0o700), os.Mkdir(s.machinesDir, 0o700)); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(cmp.Or(s.profiles, s.serverDir), r.label+"-server.log"))
	if err != nil {
		return nil, err
	}
	f := &fleet{settings: s, results: r, server: &server{binary: s.binary, dir: s.serverDir, log: log}}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := f.server.start(ctx); err != nil {
		return nil, err
	}
	f.emptyKiB = f.server.kib("RssAnon")
	for range s.pools {
		f.poolSizes = append(f.poolSizes, r.size/s.pools)
	}
	for n := 0; n < r.size; n += agentsPerChild {
		c, err := startChild()
		if err != nil {
			f.close()
			return nil, err
		}
		f.children = append(f.children, c)
	}
	return f, nil
}

func (f *fleet) close() {
	for _, c := range f.children {
		c.kill()
	}
	f.server.stop()
	// This frees the memory for the next size. The caller removes what is left.
	_, _ = f.server.log.Close(), os.RemoveAll(f.machinesDir)
}

// slot is a place in a pool. Pools count from 0, and indexes from 1.
type slot struct{ pool, index int }

func (s slot) String() string { return fmt.Sprintf("%s-%d", poolName(s.pool), s.index) }

func poolName(pool int) string { return fmt.Sprintf("web%d", pool) }

func (f *fleet) slots() (all []slot) {
	for pool, size := range f.poolSizes {
		for index := range size {
			all = append(all, slot{pool, index + 1})
		}
	}
	return all
}

func (f *fleet) childOf(s slot) *child { return f.children[(s.pool+s.index)%len(f.children)] }

// forEachSlot stops at the first error.
func (f *fleet) forEachSlot(ctx context.Context, do func(context.Context, slot) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, s := range f.slots() {
		group.Go(func() error { return do(ctx, s) })
	}
	return group.Wait()
}

// plainFile is the source of a managed file that is the same on all machines.
func plainFile(letter string) string { return "content: " + strings.Repeat(letter, fileSize) }

// applyFile applies all pools, with the given source of their managed file.
func (f *fleet) applyFile(ctx context.Context, source string) error {
	manifest := infrastructure
	for pool, size := range f.poolSizes {
		manifest += fmt.Sprintf(poolManifest, poolName(pool), size, managedFile, source)
	}
	objects, err := client.ParseManifest("bench-fleet.yaml", []byte(manifest))
	if err != nil {
		return err
	}
	_, err = f.server.api.Manifests.Apply(ctx, &provisionrv1.ApplyRequest{Objects: objects})
	return err
}

// adopt waits until a slot needs a machine, and boots one.
func (f *fleet) adopt(ctx context.Context, s slot) error {
	n := f.adopted.Add(1) + 1 // The gateway is the first.
	request := &provisionrv1.AdoptMachineRequest{Name: s.String(), Address: fmt.Sprintf("198.19.%d.%d", n/256, n%256)}
	var adopted *provisionrv1.AdoptMachineResponse
	if err := until(ctx, func() (err error) {
		adopted, err = f.server.api.Machines.AdoptMachine(ctx, request)
		return err
	}); err != nil {
		return err
	}
	id := adopted.GetMachine().GetMetadata().GetName()
	var seed *provisionrv1.GetUserDataResponse
	if err := until(ctx, func() (err error) {
		seed, err = f.server.api.Machines.GetUserData(ctx, &provisionrv1.GetMachineRequest{Name: id})
		return err
	}); err != nil {
		return err
	}
	return f.childOf(s).Call("Agents.Boot", Boot{Slot: s.String(), UserData: seed.UserData, Dir: f.machinesDir}, nil)
}

// awaitProven waits until every pool has its size and is proven.
func (f *fleet) awaitProven(ctx context.Context) error {
	for pool, size := range f.poolSizes {
		if err := until(ctx, func() error {
			p, err := f.server.api.Pools.GetPool(ctx, &provisionrv1.GetPoolRequest{Name: poolName(pool)})
			if s := p.GetStatus(); err == nil && (s.GetState() != "ready" || int(s.GetUpToDate()) != size) {
				return fmt.Errorf("%s has %d of %d proven: %s", poolName(pool), s.GetUpToDate(), size, s.GetMessage())
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}
