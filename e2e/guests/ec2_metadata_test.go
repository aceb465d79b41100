//go:build machine

package guests

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
)

// ec2Metadata returns what cloud-init reads about an instance (DataSourceEc2.py), and its spot notice (Amazon EC2 User Guide, "Spot
// Instance interruption notices"). The paths lack the version of the API, since all versions get the same answers.
func ec2Metadata(i ec2test.Instance) map[string]string {
	mac := macOf(i.Address)
	card := "meta-data/network/interfaces/macs/" + mac
	values := map[string]string{
		"user-data":                             string(i.UserData),
		"dynamic/instance-identity/document":    fmt.Sprintf(`{"instanceId": %q, "availabilityZone": %q}`, i.ID, i.Zone),
		"meta-data/instance-id":                 i.ID,
		"meta-data/local-hostname":              ec2Hostname(i) + "." + ec2Domain,
		"meta-data/local-ipv4":                  i.Address.String(),
		"meta-data/mac":                         mac,
		"meta-data/placement/availability-zone": i.Zone,
		card + "/device-number":                 "0",
		card + "/local-ipv4s":                   i.Address.String(),
		card + "/subnet-ipv4-cidr-block":        ec2Card(i).Address.Masked().String(),
		card + "/vpc-id":                        i.VPC,
	}
	if !i.Interruption.IsZero() {
		values["meta-data/spot/instance-action"] = fmt.Sprintf(`{"action": "terminate", "time": %q}`, i.Interruption.UTC().Format(time.RFC3339))
	}
	return values
}

// serveEC2Metadata answers an instance as IMDSv2 does.
func serveEC2Metadata(i ec2test.Instance, w http.ResponseWriter, r *http.Request) {
	token := "token-of-" + i.ID
	_, name, _ := strings.Cut(strings.Trim(r.URL.Path, "/"), "/")
	if r.Method == http.MethodPut && name == "api/token" && r.Header.Get("X-aws-ec2-metadata-token-ttl-seconds") != "" {
		io.WriteString(w, token)
		return
	}
	if r.Header.Get("X-aws-ec2-metadata-token") != token {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	values := ec2Metadata(i)
	if value, ok := values[name]; ok {
		io.WriteString(w, value)
		return
	}
	if strings.HasPrefix(name, "meta-data/spot/") {
		// The agent asks again a second after each answer, which keeps an emulated processor busy.
		time.Sleep(3 * time.Second)
	}
	entries := map[string]bool{}
	for path := range values {
		if below, ok := strings.CutPrefix(path, name+"/"); ok {
			entries[strings.SplitAfter(below, "/")[0]] = true
		}
	}
	if len(entries) == 0 {
		w.WriteHeader(http.StatusNotFound)
	}
	io.WriteString(w, strings.Join(slices.Sorted(maps.Keys(entries)), "\n"))
}
