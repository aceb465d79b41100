package openstack

import (
	"maps"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// baseImage has the properties that Nova copies into the snapshots of its servers.
func baseImage() object {
	return object{"id": "img", "name": "debian-12", "status": "active", "min_disk": 2, "os_distro": "debian", "os_version": "12"}
}

// listImages ignores filters, and lets each unfinished snapshot take its next step.
func (c *cloud) listImages() any {
	all := []object{baseImage()}
	for _, id := range slices.Sorted(maps.Keys(c.snapshots)) {
		i := c.snapshots[id]
		all = append(all, maps.Clone(i))
		i["status"] = map[any]string{"queued": "saving", "saving": "active", "active": "active"}[i["status"]]
	}
	return object{"images": all}
}

// createImage follows "Create Image (createImage Action)".
func (c *cloud) createImage(s *cloudServer, wanted object) any {
	for _, i := range c.snapshots {
		if i["instance_uuid"] == s.ID && i["status"] != "active" {
			return refused{status: 409, why: "Cannot 'createImage' instance while it is in task_state image_uploading"}
		}
	}
	i := baseImage()
	maps.Copy(i, wanted["metadata"].(object))
	maps.Copy(i, object{
		"id": c.id("image"), "name": wanted["name"], "status": "queued", "owner": "p", "min_disk": 10, "size": 1 << 30, "instance_uuid": s.ID,
		"created_at": time.Now().UTC().Format(time.RFC3339),
	})
	c.snapshots[i["id"].(string)] = i
	return object{"image_id": i["id"]}
}

// image gets or deletes one. As on Ceph, it cannot be deleted while a server's disk is a clone of it.
func (c *cloud) image(r *http.Request, _ object) any {
	id := r.PathValue("id")
	switch {
	case id == "img" && r.Method == http.MethodGet:
		return baseImage()
	case c.snapshots[id] == nil:
		return refused{status: 404, why: "No image found with ID " + id}
	case r.Method == http.MethodGet:
		return c.snapshots[id]
	}
	for _, s := range c.servers {
		if s.image == id {
			return refused{status: 409, why: "Image could not be deleted because it is in use"}
		}
	}
	delete(c.snapshots, id)
	return nil
}

func TestImages(t *testing.T) {
	c, without := newCloud(), map[providertest.Case]string{}
	for _, other := range providertest.Cases() {
		if !slices.Contains(providertest.Images(), other) {
			without[other] = "other tests have it"
		}
	}
	locked := func(f func()) {
		c.mu.Lock()
		defer c.mu.Unlock()
		f()
	}
	providertest.Run(t, providertest.Config{
		New: c.provider, Timeout: 10 * time.Second, Without: without,
		Network: &provisionrv1.Network{
			Metadata: &provisionrv1.Metadata{Name: "lab", Generation: 1}, Spec: &provisionrv1.NetworkSpec{Cidr: "10.88.0.0/24", Managed: true},
		},
		Cloud: providertest.Controls{
			Fail: func(_ *testing.T, skip, calls int) { locked(func() { c.skip, c.fail = skip, calls }) },
			LoseResponse: func(_ *testing.T, op providertest.Op) {
				locked(func() {
					c.lose = map[providertest.Op]string{providertest.CaptureOp: http.MethodPost, providertest.DeleteImageOp: http.MethodDelete}[op]
				})
			},
			PowerOff: c.powerOff,
			Stored: func() (n int) {
				locked(func() { n = len(c.snapshots) })
				return n
			},
		},
	})
}

func TestBakesOnTheSmallestDiskAndNeverOnAVolume(t *testing.T) {
	large, small := flavors.Flavor{Name: "large", Disk: 40}, flavors.Flavor{Name: "small", Disk: 20}
	bakers := func(all ...flavors.Flavor) ([]driver.Type, error) {
		picked, _ := pickFlavors(all, nil, new(image("i", "i", 1)))
		return capturable(picked)
	}
	if got, err := bakers(large, small); err != nil || len(got) != 1 || got[0].Name != "small" {
		t.Errorf("got %v, %v; want the small flavor alone", got, err)
	}
	if _, err := bakers(small, flavors.Flavor{Name: "diskless"}); provider.KindOf(err) != provider.Invalid {
		t.Errorf("got %v, want a refusal of the flavor without a disk", err)
	}
}
