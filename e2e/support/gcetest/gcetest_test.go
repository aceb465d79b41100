package gcetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/api/compute/v1"
	"google.golang.org/api/option"
)

// rawClient sends hand-written requests, including malformed ones that a client library would never send.
type rawClient struct {
	*testing.T
	s *Server
}

func (p rawClient) do(verb, path, body string) (int, map[string]any) {
	p.Helper()
	r, err := http.NewRequestWithContext(p.Context(), verb, p.s.URL+"projects/test-project/"+path, strings.NewReader(body))
	if err != nil {
		p.Fatal(err)
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	response, err := p.s.Client.Do(r)
	if err != nil {
		p.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		p.Fatal(err)
	}
	answer := map[string]any{}
	if err := json.Unmarshal(text, &answer); err != nil {
		p.Fatalf("%s: %v", text, err)
	}
	return response.StatusCode, answer
}

// instanceJSON returns a valid body for instances.insert. more is appended to its top-level fields.
func instanceJSON(name string, more string) string {
	return fmt.Sprintf(`{"name":%q,"machineType":"zones/europe-west3-a/machineTypes/e2-micro","networkInterfaces":[{}],
		"disks":[{"boot":true,"autoDelete":true,"initializeParams":{"sourceImage":"projects/debian-cloud/global/images/%s"}}]%s}`,
		name, NewestImage, more)
}

const (
	instancesPath = "zones/europe-west3-a/instances"
	testRequestID = "7d444840-9dc0-41d1-b245-5ffdce74fad2"
)

// A request that the discovery document forbids is rejected, and recorded as a violation.
func TestViolations(t *testing.T) {
	s := Start(t, Config{})
	p := rawClient{t, s}
	for _, test := range []struct{ name, verb, path, body, wantViolation string }{
		{"no such path", "GET", "zones/europe-west3-a/instance", "", "no method"},
		{"verb", "PUT", instancesPath, "{}", "no method"},
		{"parameter", "GET", instancesPath + "?max=1", "", `no query parameter "max"`},
		{"removed parameter", "GET", "aggregated/instances?returnPartialSuccess=true", "", "returnPartialSuccess"},
		{"integer", "GET", instancesPath + "?maxResults=many", "", "no integer"},
		{"range", "GET", instancesPath + "/x/serialPort?port=5", "", "more than 4"},
		{"path pattern", "GET", instancesPath + "/Upper", "", "does not match"},
		{"body of a get", "GET", instancesPath, "{}", "must be none"},
		{"no body", "POST", instancesPath, "", "content type"},
		{"no JSON", "POST", instancesPath, "{", "no JSON"},
		{"two values", "POST", instancesPath, "{} {}", "no JSON"},
		{"unknown property", "POST", instancesPath, instanceJSON("a", `,"colour":"red"`), `no property "colour"`},
		{"unknown inner property", "POST", instancesPath, instanceJSON("a", `,"tags":{"item":["x"]}`), `no property "item"`},
		{"output only by flag", "POST", instancesPath, instanceJSON("a", `,"status":"RUNNING"`), "output only"},
		{"output only by description", "POST", instancesPath, instanceJSON("a", `,"networkInterfaces":[{"name":"nic0"}]`), "output only"},
		{"enumeration", "POST", instancesPath, instanceJSON("a", `,"scheduling":{"provisioningModel":"CHEAP"}`), "none of"},
		{
			"64 bits are strings", "POST", instancesPath, strings.Replace(instanceJSON("a", ""), `"autoDelete":true`, `"diskSizeGb":10`, 1),
			"is a number, not string",
		},
		{"format", "POST", instancesPath, strings.Replace(instanceJSON("a", ""), `"autoDelete":true`, `"diskSizeGb":"ten"`, 1), "no int64"},
		{"pattern of tags", "POST", instancesPath, instanceJSON("a", `,"tags":{"items":["Upper"]}`), "does not match"},
		{"required", "POST", "global/firewalls", `{"allowed":[{"IPProtocol":"tcp"}]}`, `required property "name"`},
		{"type", "POST", instancesPath, instanceJSON("a", `,"labels":{"a":1}`), "is a number"},
	} {
		status, _ := p.do(test.verb, test.path, test.body)
		found := s.Violations()
		if status < 400 || len(found) != 1 || !strings.Contains(found[0], test.wantViolation) {
			t.Errorf("%s: status %d, violations %q, want one that says %q", test.name, status, found, test.wantViolation)
		}
	}
	if all := s.Instances(); len(all) != 0 {
		t.Errorf("invalid requests created %v, want no instances", all)
	}
}

// A request that fits the schema but breaks a rule of the API reference gets an error, and is not recorded as a violation.
func TestRefusals(t *testing.T) {
	p := rawClient{t, Start(t, Config{})}
	large := strings.Repeat("x", 256<<10)
	item := func(key, value string) string { return fmt.Sprintf(`{"key":%q,"value":%q}`, key, value) }
	for _, test := range []struct {
		name, verb, path, body string
		status                 int
		reason                 string
	}{
		{"metadata value", "POST", instancesPath, instanceJSON("a", `,"metadata":{"items":[`+item("user-data", large+"x")+`]}`), 400, "invalid"},
		{
			"metadata in all", "POST", instancesPath, instanceJSON("a", `,"metadata":{"items":[`+item("a", large)+","+item("b", large)+`]}`),
			400, "invalid",
		},
		{
			"metadata key twice", "POST", instancesPath, instanceJSON("a", `,"metadata":{"items":[`+item("a", "")+","+item("a", "")+`]}`),
			400, "invalid",
		},
		{"label key", "POST", instancesPath, instanceJSON("a", `,"labels":{"Upper":"x"}`), 400, "invalid"},
		{"label value", "POST", instancesPath, instanceJSON("a", `,"labels":{"a":"`+strings.Repeat("x", 64)+`"}`), 400, "invalid"},
		{"machine type", "POST", instancesPath, strings.Replace(instanceJSON("a", ""), "e2-micro", "e2-mini", 1), 400, "invalid"},
		{"image", "POST", instancesPath, strings.Replace(instanceJSON("a", ""), NewestImage, "debian-99", 1), 404, "notFound"},
		{
			"subnetwork", "POST", instancesPath,
			strings.Replace(instanceJSON("a", ""), `[{}]`, `[{"subnetwork":"regions/us-central1/subnetworks/default"}]`, 1), 400, "invalid",
		},
		{"IPv6", "POST", instancesPath, strings.Replace(instanceJSON("a", ""), `[{}]`, `[{"stackType":"IPV4_IPV6"}]`, 1), 400, "invalid"},
		{"termination action", "POST", instancesPath, instanceJSON("a", `,"scheduling":{"instanceTerminationAction":"DELETE"}`), 400, "invalid"},
		{
			"spot that restarts", "POST", instancesPath,
			instanceJSON("a", `,"scheduling":{"provisioningModel":"SPOT","automaticRestart":true}`), 400, "invalid",
		},
		{"zero request id", "POST", instancesPath + "?requestId=00000000-0000-0000-0000-000000000000", instanceJSON("a", ""), 400, "invalid"},
		{"request id", "POST", instancesPath + "?requestId=mine", instanceJSON("a", ""), 400, "invalid"},
		{"page of 501", "GET", instancesPath + "?maxResults=501", "", 400, "invalid"},
		{"filter", "GET", instancesPath + "?filter=name", "", 400, "invalid"},
		{"filter's field", "GET", instancesPath + "?filter=colour%3Dred", "", 400, "invalid"},
		{"filters mixed", "GET", instancesPath + "?filter=(name+eq+a)+(name%3Da)", "", 400, "invalid"},
		{"page token", "GET", instancesPath + "?pageToken=abc", "", 400, "invalid"},
		{"fields", "GET", instancesPath + "?fields=items(name", "", 400, "invalidParameter"},
		{"zone", "GET", "zones/europe-west3-x/instances", "", 400, "invalid"},
		{
			"firewall of mixed ranges", "POST", "global/firewalls",
			`{"name":"a","allowed":[{"IPProtocol":"tcp"}],"sourceRanges":["10.0.0.0/8","::/0"]}`, 400, "invalid",
		},
		{
			"firewall range with host bits", "POST", "global/firewalls",
			`{"name":"a","allowed":[{"IPProtocol":"tcp"}],"sourceRanges":["10.0.0.1/8"]}`, 400, "invalid",
		},
		{
			"ports of icmp", "POST", "global/firewalls",
			`{"name":"a","allowed":[{"IPProtocol":"icmp","ports":["1"]}],"sourceRanges":["10.0.0.0/8"]}`, 400, "invalid",
		},
		{"absent", "GET", instancesPath + "/a", "", 404, "notFound"},
		{"absent to delete", "DELETE", instancesPath + "/a", "", 404, "notFound"},
	} {
		status, answer := p.do(test.verb, test.path, test.body)
		text, _ := json.Marshal(answer)
		if status != test.status || !strings.Contains(string(text), `"reason":"`+test.reason+`"`) {
			t.Errorf("%s: got %d %s, want %d with reason %s", test.name, status, text, test.status, test.reason)
		}
	}
}

// An instance is created and deleted by asynchronous operations, and lists lag behind. Repeating the insert with the same request ID
// returns the original operation, even after the instance is gone.
func TestLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(t, Config{Pipe: true, Pending: time.Second, Running: 10 * time.Second, Lag: 5 * time.Second})
		api, err := compute.NewService(t.Context(), option.WithHTTPClient(s.Client), option.WithEndpoint(s.URL))
		if err != nil {
			t.Fatal(err)
		}
		p := rawClient{t, s}
		status, first := p.do("POST", instancesPath+"?requestId="+testRequestID, instanceJSON("a", `,"labels":{"k":"v"}`))
		if status != 200 || first["status"] != "PENDING" || first["clientOperationId"] != testRequestID || len(s.Instances()) != 0 {
			t.Fatalf("insert: %d %v, %d instances; want a PENDING operation and no instance yet", status, first, len(s.Instances()))
		}
		time.Sleep(2 * time.Second)
		if _, again := p.do("POST", instancesPath+"?requestId="+testRequestID,
			instanceJSON("a", `,"labels":{"k":"v"}`)); again["name"] != first["name"] || again["status"] != "RUNNING" {
			t.Errorf("the same request again: got %v, want the same operation, RUNNING", again)
		}
		if _, other := p.do("POST", instancesPath+"?requestId="+testRequestID, instanceJSON("b", "")); len(s.Violations()) != 1 {
			t.Errorf("the request id for another request: got %v, want a violation", other)
		}
		if all := s.Instances(); len(all) != 1 || all[0].Status != "PROVISIONING" {
			t.Errorf("instances = %v, want one that is PROVISIONING", all)
		}
		name, _ := first["name"].(string)
		begun := time.Now()
		done, err := api.ZoneOperations.Wait("test-project", "europe-west3-a", name).Do()
		if err != nil || done.Status != "DONE" || done.Error != nil || time.Since(begun) != 9*time.Second {
			t.Errorf("wait: %v, %v after %s, want DONE after 9s", done, err, time.Since(begun))
		}
		for filter, want := range map[string]int{
			"labels.k=v": 1, "labels.k=w": 0, "labels.k:*": 1, "labels.x:*": 0, "NOT labels.x:*": 1, `(labels.k="v") (name=b)`: 0,
			"(name=b) OR (labels.k=v)": 1,
			"name eq a.*":              1, "name ne 'a'": 0, "name eq 'b|a'": 1, "status!=RUNNING": 0, "scheduling.automaticRestart=true": 1,
			"(name=a) AND (status=RUNNING)": 1,
		} {
			found, err := api.Instances.List("test-project", "europe-west3-a").Filter(filter).Do()
			if err != nil || len(found.Items) != want {
				t.Errorf("filter %s: got %d items, %v; want %d", filter, len(found.Items), err, want)
			}
		}
		if status, e := p.do("POST", instancesPath, instanceJSON("a", "")); status != 409 {
			t.Errorf("insert with a used name: got %v, want status 409", e)
		}
		status, _ = p.do("DELETE", instancesPath+"/a", "")
		time.Sleep(2 * time.Second)
		if again, _ := p.do("DELETE", instancesPath+"/a", ""); status != 200 || again != 400 || s.Instances()[0].Status != "STOPPING" {
			t.Errorf("delete: %d, then %d, %v; want 200, then 400, and STOPPING", status, again, s.Instances())
		}
		// The instance is gone, but the list still shows it until the lag has passed.
		time.Sleep(10 * time.Second)
		found, err := api.Instances.List("test-project", "europe-west3-a").Do()
		if err != nil || len(found.Items) != 1 || len(s.Instances()) != 0 || len(s.Disks()) != 0 {
			t.Errorf("listed %v, %v; %d instances, %d disks; want only a stale list item", found.Items, err, len(s.Instances()), len(s.Disks()))
		}
		time.Sleep(10 * time.Second)
		if found, err = api.Instances.List("test-project", "europe-west3-a").Do(); err != nil || len(found.Items) != 0 {
			t.Errorf("after the lag: listed %v, %v; want none", found.Items, err)
		}
		if _, late := p.do("POST", instancesPath+"?requestId="+testRequestID,
			instanceJSON("a", `,"labels":{"k":"v"}`)); late["status"] != "DONE" || len(s.Instances()) != 0 {
			t.Errorf("the first request after the deletion: got %v, want DONE and no new instance", late)
		}
	})
}

// An accepted insert can still fail. The finished operation then contains the error.
func TestOperationsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(t, Config{Pipe: true})
		p := rawClient{t, s}
		for _, test := range []struct {
			code   string
			before func()
			after  func()
		}{
			{"QUOTA_EXCEEDED", func() { s.SetQuota(Region, "CPUS", 1) }, func() { s.SetQuota(Region, "CPUS", -1) }},
			{"ZONE_RESOURCE_POOL_EXHAUSTED", func() { s.SetCapacity(Region+"-a/e2-micro", 0) }, func() { s.SetCapacity(Region+"-a/e2-micro", -1) }},
			{"RESOURCE_ALREADY_EXISTS", func() { p.do("POST", instancesPath, instanceJSON("a", "")) }, func() {}},
		} {
			test.before()
			_, o := p.do("POST", instancesPath, instanceJSON("a", ""))
			name, _ := o["name"].(string)
			_, done := p.do("POST", "zones/europe-west3-a/operations/"+name+"/wait", "")
			text, _ := json.Marshal(done)
			if !strings.Contains(string(text), `"code":"`+test.code+`"`) || done["status"] != "DONE" {
				t.Errorf("operation = %s, want DONE with the error %s", text, test.code)
			}
			test.after()
		}
		if all := s.Instances(); len(all) != 1 {
			t.Errorf("instances = %v, want 1", all)
		}
	})
}

// An aggregated list returns all instances in pages of 500, with only the requested fields.
func TestPages(t *testing.T) {
	s := Start(t, Config{})
	for n := range 1234 {
		zone := Region + "-" + string("abc"[n%3])
		i := compute.Instance{
			Name: fmt.Sprintf("i-%d", n), MachineType: "zones/" + zone + "/machineTypes/e2-micro",
			Labels:            map[string]string{"name": fmt.Sprintf("i-%d", n)},
			NetworkInterfaces: []*compute.NetworkInterface{{}},
			Disks: []*compute.AttachedDisk{
				{
					Boot:             true,
					InitializeParams: &compute.AttachedDiskInitializeParams{SourceImage: "projects/debian-cloud/global/images/" + NewestImage},
				},
			},
		}
		if err := s.AddInstance(zone, i); err != nil {
			t.Fatal(err)
		}
	}
	api, err := compute.NewService(t.Context(), option.WithHTTPClient(s.Client), option.WithEndpoint(s.URL))
	if err != nil {
		t.Fatal(err)
	}
	seen, addresses, pages := map[string]bool{}, map[string]bool{}, 0
	list := api.Instances.AggregatedList("test-project").Fields("nextPageToken,items/*/instances(name,networkInterfaces/networkIP)")
	if err := list.Pages(t.Context(), func(page *compute.InstanceAggregatedList) error {
		pages++
		for _, scope := range page.Items {
			for _, i := range scope.Instances {
				seen[i.Name], addresses[i.NetworkInterfaces[0].NetworkIP] = true, true
				if i.Id != 0 || i.Status != "" {
					t.Fatalf("fields that were not asked for: %+v", i)
				}
			}
		}
		// Removing an instance that was already listed must not hide an instance of the next page.
		if pages == 1 {
			s.Remove(map[string]string{"name": page.Items["zones/"+Region+"-a"].Instances[0].Name})
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if len(seen) != 1234 || len(addresses) != 1234 || pages != 3 {
		t.Errorf("%d instances with %d addresses on %d pages, want 1234 of each on 3 pages", len(seen), len(addresses), pages)
	}
}

func FuzzParsers(f *testing.F) {
	for _, text := range []string{
		"(labels.a=b) (name eq x.*)", "NOT a:* OR b>=1", "items/*/instances(name,zone),warning", "((", "a(b,c/d(e)),f", "'",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if filter, err := parseFilter(text); err == nil {
			_, _ = filter.matches(map[string]any{"name": "x", "labels": map[string]any{"a": "b"}})
		}
		if selected, err := parseFields(text); err == nil {
			selected.apply(map[string]any{"items": []any{map[string]any{"name": "x"}}})
		}
	})
}
