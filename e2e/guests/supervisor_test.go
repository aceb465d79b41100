//go:build machine

package guests

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// pollInterval is how often the harness polls state that has no notifications, such as a fake cloud's instances.
const pollInterval = 250 * time.Millisecond

// A runningCloud connects a fake cloud API to real virtual machines. The fake only keeps records of instances. runningCloud polls those
// records and runs a QEMU guest for each, so that an instance which Provisionr launches through the API really boots.
type runningCloud struct {
	*cloud
	profile profile
	world   *testEnv
	image   bootImage
	disks   *diskStore
}

// start starts a cloud, which runs until the test ends.
func (w *testEnv) start(p profile) *runningCloud {
	c := &runningCloud{profile: p, world: w, image: w.image(p)}
	c.disks = &diskStore{dir: filepath.Join(w.dir, p.Name), image: c.image.Disk, files: map[string]*diskFile{}}
	w.must(os.Mkdir(c.disks.dir, 0o700))
	c.cloud = p.Start(w.t, w)
	// The test's context would end before the cleanups that want to look at the guests.
	ctx, cancel := context.WithCancel(context.Background())
	var supervisor sync.WaitGroup
	supervisor.Go(func() { c.supervise(ctx) })
	w.t.Cleanup(func() {
		cancel()
		supervisor.Wait()
	})
	return c
}

// supervise polls the fake cloud until ctx ends. It creates a guest for each new instance, passes the latest state to existing guests,
// and stops the guests of deleted instances.
func (c *runningCloud) supervise(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for ; ctx.Err() == nil; time.Sleep(pollInterval) {
		instances := c.Instances()
		// List images and snapshots after the instances, so that every image that a listed instance boots from is included.
		if c.Copies != nil {
			c.disks.queueCopies(c.Copies())
		}
		for _, g := range c.guests() {
			if !slices.ContainsFunc(instances, func(i instance) bool { return i.ID == g.instance().ID }) {
				c.removeGuest(g)
			}
		}
		for _, i := range instances {
			if g := c.guest(i.ID); g != nil {
				g.wanted.Store(&i)
				continue
			}
			life, end := context.WithCancel(ctx)
			g := c.addGuest(i, end)
			running.Go(func() {
				if err := g.syncPowerState(life); err != nil {
					c.world.t.Errorf("the guest of %s: %v", i.ID, err)
				}
				g.reportIfFailed()
			})
		}
		if err := c.disks.makeCopies(); err != nil {
			c.world.t.Error(err)
		}
	}
}

func (c *runningCloud) addGuest(i instance, end func()) *guest {
	g := &guest{cloud: c, end: end, dir: c.disks.newPath("guest")}
	g.wanted.Store(&i)
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	c.world.guests = append(c.world.guests, g)
	return g
}

func (c *runningCloud) removeGuest(g *guest) {
	g.end()
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	c.world.guests = slices.DeleteFunc(c.world.guests, func(other *guest) bool { return other == g })
}

// guests returns the guests of the instances that exist, oldest first.
func (c *runningCloud) guests() []*guest {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.world.guests), func(g *guest) bool { return g.cloud != c })
}

// guest returns the guest of an instance, or nil.
func (c *runningCloud) guest(instanceID string) *guest {
	for _, g := range c.guests() {
		if g.instance().ID == instanceID {
			return g
		}
	}
	return nil
}

// pollUntil reports whether a condition comes true in time.
func pollUntil(limit time.Duration, condition func() bool) bool {
	for deadline := time.Now().Add(limit); !condition(); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}
