package openstacktest

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// A Volume is a block storage volume in the fake of Cinder.
type Volume struct {
	ID, Name, Status, Zone string
	// Size is in GiB.
	Size     int
	Metadata map[string]string
	// Server is the ID of the server that has the volume, and Device is the name that Nova gave it there.
	Server, Device   string
	deleteWithServer bool
}

func (c *Cloud) serveCinder() {
	c.On("GET "+cinderPath+"os-availability-zone", 200, func(*http.Request, Object) any { return zones(c.VolumeZones...) })
	c.On("GET "+cinderPath+"volumes/detail", 200, func(*http.Request, Object) any {
		all := []Object{}
		for _, id := range slices.Sorted(maps.Keys(c.Volumes)) {
			all = append(all, c.describeAndAdvance(c.Volumes[id]))
		}
		return Object{"volumes": all}
	})
	c.On("POST "+cinderPath+"volumes", 202, c.createVolume)
	for method, status := range map[string]int{"GET": 200, "PUT": 200, "DELETE": 202} {
		c.On(method+" "+cinderPath+"volumes/{id}", status, c.serveVolume)
	}
	c.On("POST "+cinderPath+"volumes/{id}/action", 202, c.extend)
}

// describeAndAdvance returns a volume's description, and then advances a transitional status by one step. For example, a client that
// polls a new volume sees "creating" once, and then "available".
func (c *Cloud) describeAndAdvance(v *Volume) Object {
	description := Object{
		"id": v.ID, "name": v.Name, "status": v.Status, "size": v.Size, "availability_zone": v.Zone,
		"metadata": maps.Clone(v.Metadata), "attachments": []Object{},
	}
	extendingOnline := v.Status == "extending" && v.Server != ""
	if v.Status == "in-use" || extendingOnline {
		description["attachments"] = []Object{{"server_id": v.Server, "volume_id": v.ID, "device": v.Device}}
	}
	switch v.Status {
	case "creating", "extending":
		v.Status = "available"
		if v.Server != "" {
			v.Status = "in-use"
		}
	case "reserved":
		v.Status = "attaching"
	case "attaching":
		v.Status = "in-use"
	case "deleting":
		delete(c.Volumes, v.ID)
	}
	return description
}

func (c *Cloud) createVolume(_ *http.Request, body Object) any {
	wanted := body["volume"].(Object)
	v := &Volume{ID: c.newUUID(), Status: "creating", Zone: c.VolumeZones[0], Size: int(wanted["size"].(float64)), Metadata: map[string]string{}}
	v.Name, _ = wanted["name"].(string)
	if zone, _ := wanted["availability_zone"].(string); zone != "" {
		if v.Zone = zone; !slices.Contains(c.VolumeZones, zone) {
			return Refusal{Status: 400, Message: "Invalid input received: Availability zone '" + zone + "' is invalid."}
		}
	}
	for key, value := range wanted["metadata"].(Object) {
		v.Metadata[key] = value.(string)
	}
	c.Volumes[v.ID] = v
	if c.VolumeCreated != nil {
		c.VolumeCreated(*v)
	}
	return Object{"volume": Object{"id": v.ID, "status": v.Status, "size": v.Size, "metadata": v.Metadata}}
}

func (c *Cloud) serveVolume(r *http.Request, body Object) any {
	v := c.Volumes[r.PathValue("id")]
	switch {
	case v == nil:
		return Refusal{Status: 404, Message: "Volume could not be found."}
	case r.Method == http.MethodDelete && v.Status != "available" && !strings.HasPrefix(v.Status, "error"):
		return Refusal{Status: 400, Message: "Invalid volume: Volume status must be available or error, but current status is: " + v.Status}
	case r.Method == http.MethodDelete:
		v.Status = "deleting"
		return nil
	case r.Method == http.MethodPut:
		v.Metadata = map[string]string{}
		for key, value := range body["volume"].(Object)["metadata"].(Object) {
			v.Metadata[key] = value.(string)
		}
	}
	return Object{"volume": c.describeAndAdvance(v)}
}

func (c *Cloud) extend(r *http.Request, body Object) any {
	v := c.Volumes[r.PathValue("id")]
	newSize := int(body["os-extend"].(Object)["new_size"].(float64))
	online := v.Status == "in-use" && r.Header.Get("OpenStack-API-Version") == "volume 3.42"
	extendable := v.Status == "available" || online
	if !extendable || newSize <= v.Size {
		return Refusal{Status: 400, Message: "Invalid volume: it must be available and grow"}
	}
	v.Status, v.Size = "extending", newSize
	return nil
}
