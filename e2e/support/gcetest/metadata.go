package gcetest

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/internal/times"
)

// projectNumber is the project's numeric ID, which the metadata uses in resource paths.
const projectNumber = 123456789012

// SetMetadata sets one item of an instance's metadata, as `gcloud compute instances add-metadata` does.
func (s *Server) SetMetadata(name, key, value string) {
	s.Change(name, func(i *compute.Instance) {
		changed := *i.Metadata
		changed.Items = slices.DeleteFunc(slices.Clone(changed.Items), func(item *compute.MetadataItems) bool { return item.Key == key })
		changed.Items = append(changed.Items, &compute.MetadataItems{Key: key, Value: &value})
		changed.Fingerprint = fingerprint(s.nextID())
		i.Metadata = &changed
	})
}

// setMetadata replaces all items of an instance's metadata, if the request has the current fingerprint (discovery document, schema
// Metadata).
func (s *Server) setMetadata(c *call) (any, *apiError) {
	i, apiErr := s.lookUpInstance(c)
	if apiErr != nil {
		return nil, apiErr
	}
	var wanted compute.Metadata
	if apiErr := c.decode(&wanted); apiErr != nil {
		return nil, apiErr
	}
	if wanted.Fingerprint != i.Metadata.Fingerprint {
		return nil, errorf(412, "conditionNotMet", "Supplied fingerprint does not match current metadata fingerprint.")
	}
	wanted.Kind, wanted.Fingerprint = "compute#metadata", fingerprint(s.nextID())
	i.set(func(i *compute.Instance) { i.Metadata = &wanted })
	return s.startOperation(c.now, "setMetadata", "zones/"+i.zone, i.SelfLink, i.Id, "").Operation, nil
}

// ServeMetadata acts as the metadata server for the named instance, whose network interface has the hardware address mac. It serves the
// keys that Google's guest agent (google_guest_agent/metadata.go) and cloud-init (DataSourceGCE.py) read, and the preemption notice.
func (s *Server) ServeMetadata(name, mac string, w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Metadata-Flavor", "Google")
	// Only guest attributes could be written, and a project has them switched off by default.
	if r.Header.Get("Metadata-Flavor") != "Google" || r.Method != http.MethodGet {
		http.Error(w, "Forbidden", http.StatusForbidden)
		return
	}
	query, began := r.URL.Query(), time.Now()
	seconds, _ := strconv.Atoi(query.Get("timeout_sec")) // Without it, there is no timeout.
	lastETag := query.Get("last_etag")
	for {
		value, found := metadataAt(s.metadataOf(name, mac), r.URL.Path)
		if !found {
			http.NotFound(w, r)
			return
		}
		etag := fmt.Sprintf("%.8x", sha256.Sum256([]byte(value)))
		lastETag = cmp.Or(lastETag, etag)
		expired := seconds > 0 && time.Since(began) >= time.Duration(seconds)*time.Second
		if query.Get("wait_for_change") != "true" || etag != lastETag || expired {
			w.Header().Set("ETag", etag)
			fmt.Fprint(w, value)
			return
		}
		if !times.Sleep(r.Context(), 500*time.Millisecond) {
			return
		}
	}
}

// metadataOf returns an instance's whole metadata tree, with the keys that a recursive query returns. It is nil if there is no such
// instance.
func (s *Server) metadataOf(name, mac string) map[string]any {
	all := s.Instances()
	n := slices.IndexFunc(all, func(i compute.Instance) bool { return i.Name == name })
	if n < 0 {
		return nil
	}
	i := all[n]
	instanceAttributes, projectAttributes := map[string]any{}, map[string]any{}
	for _, item := range i.Metadata.Items {
		instanceAttributes[item.Key] = *item.Value
	}
	for key, value := range s.config.ProjectMetadata {
		projectAttributes[key] = value
	}
	preempted := "FALSE"
	s.locked(func() {
		if slices.Contains(s.preemptionAnnounced, name) {
			preempted = "TRUE"
		}
	})
	return map[string]any{
		"project": map[string]any{"projectId": s.project, "numericProjectId": projectNumber, "attributes": projectAttributes},
		"instance": map[string]any{
			"id": i.Id, "name": name, "attributes": instanceAttributes, "preempted": preempted,
			"hostname":          cmp.Or(i.Hostname, fmt.Sprintf("%s.%s.c.%s.internal", name, path.Base(i.Zone), s.project)),
			"zone":              fmt.Sprintf("projects/%d/zones/%s", projectNumber, path.Base(i.Zone)),
			"machineType":       fmt.Sprintf("projects/%d/machineTypes/%s", projectNumber, path.Base(i.MachineType)),
			"networkInterfaces": []any{map[string]any{"ip": i.NetworkInterfaces[0].NetworkIP, "mac": mac}},
		},
	}
}

// metadataAt looks up a URL path in a metadata tree. It returns a string verbatim, and any other value as JSON. A path segment such as
// project-id matches the key projectId.
func metadataAt(node any, urlPath string) (value string, found bool) {
	below, found := strings.CutPrefix(urlPath, "/computeMetadata/v1/")
	for part := range strings.FieldsFuncSeq(below, func(r rune) bool { return r == '/' }) {
		directory, _ := node.(map[string]any)
		node = nil
		for key, entry := range directory {
			if key == part || strings.EqualFold(key, strings.ReplaceAll(part, "-", "")) {
				node = entry
			}
		}
	}
	if plain, ok := node.(string); ok {
		return plain, found
	}
	encoded, err := json.Marshal(node)
	return string(encoded), found && node != nil && err == nil
}

// AnnouncePreemption sets "preempted" in a spot instance's metadata. The Compute Engine API shows no change until Preempt is called.
func (s *Server) AnnouncePreemption(name string) {
	s.locked(func() { s.preemptionAnnounced = append(s.preemptionAnnounced, name) })
}
