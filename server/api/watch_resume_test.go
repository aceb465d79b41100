package api

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// sseReader reads server-sent events, and remembers the last ID as a browser does.
type sseReader struct {
	restCaller
	lines *bufio.Scanner
	id    string
}

// listen opens a stream of server-sent events. If id is set, the stream resumes after that event.
func (c restCaller) listen(path, id string) *sseReader {
	resp := c.open("GET "+path, "Accept: "+"text/event-stream", "Last-Event-ID: "+id)
	return &sseReader{restCaller: c, lines: bufio.NewScanner(resp.Body)}
}

func (r *sseReader) read(into proto.Message) {
	r.t.Helper()
	for r.lines.Scan() {
		switch field, value, _ := strings.Cut(r.lines.Text(), ": "); field {
		case "id":
			r.id = value
		case "data":
			r.decode([]byte(value), into)
			return
		}
	}
	r.t.Fatalf("the stream ended: %v", r.lines.Err())
}

// wantBatch reads the next changes up to a bookmark or relist, and compares them with want after sorting them. "+name" is a put,
// "-name" a removal, and "relist" the server's instruction to start over.
func (r *sseReader) wantBatch(want ...string) {
	r.t.Helper()
	var got []string
	for done := false; !done; {
		m := &provisionrv1.WatchResponse{}
		r.read(m)
		switch {
		case m.GetPut() != nil:
			got = append(got, "+"+spec.Name(m.GetPut()))
		case m.GetRemoved() != nil:
			got = append(got, "-"+m.GetRemoved().Name)
		case m.GetRelist():
			got = append(got, "relist")
		}
		endOfBatch := m.GetBookmark() != nil || m.GetRelist()
		done = endOfBatch && got != nil
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		r.t.Errorf("got %q, want %q", got, want)
	}
}

func TestWatchFollowsItsSelector(t *testing.T) {
	c := newRESTCaller(t)
	c.commit(poolIn("a", "prod", 0))
	c.commit(poolIn("b", "test", 0))
	watch := c.listen("/v1/watch?kinds=pools&labelSelector=env=prod", "")
	watch.wantBatch("+a")
	c.commit(poolIn("b", "prod", 0))
	watch.wantBatch("+b")
	c.commit(poolIn("a", "test", 0))
	watch.wantBatch("-a")
	c.expect(400, "GET /v1/watch?fieldSelector=nothing", "Accept: "+"text/event-stream")
}

func TestWatchResumesWithWhatItMissed(t *testing.T) {
	c := newRESTCaller(t)
	zone := func(name string) {
		c.commit(state.ObjectOf(&provisionrv1.Zone{Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.ZoneSpec{Domain: name + ".test"}}))
	}
	zone("kept")
	zone("old")
	const path = "/v1/watch?kinds=zones"
	first, index := c.listen(path, ""), c.store.Read().Version().Index
	first.wantBatch("+default", "+kept", "+old")
	zone("new")
	c.expect(200, "DELETE /v1/zones/old")
	c.expect(200, `PUT /v1/zones/default/records/a {"text": ["a"]}`)
	c.listen(path, first.id).wantBatch("+default", "+new", "-old")
	c.listen(fmt.Sprint(path, "&index=", index), "").wantBatch("+default", "+new", "-old")
}

// A watch cannot resume from a position in the future, or from another incarnation of the state, which a restore creates.
func TestWatchOfAnotherHistoryStartsOver(t *testing.T) {
	c := newRESTCaller(t)
	for _, position := range []string{"index=999", "index=1&incarnation=7"} {
		path := "/v1/watch?kinds=zones&" + position
		watch := c.listen(path, "")
		watch.wantBatch("relist")
		c.listen(path, watch.id).wantBatch("+default")
	}
}

func TestWatchThatBreaksInItsInitialListStartsOver(t *testing.T) {
	c := newRESTCaller(t)
	watch := c.listen("/v1/watch?kinds=zones", "")
	watch.read(&provisionrv1.WatchResponse{})
	c.listen("/v1/watch?kinds=zones", watch.id).wantBatch("relist")
}

func TestEventsResumeWithinOneLogEntry(t *testing.T) {
	c := newRESTCaller(t)
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(admin)).Apply(t.Context(), &provisionrv1.ApplyRequest{
		Objects: []*provisionrv1.Object{pool("a", 0), pool("b", 0)},
	})
	c.must(err)
	id := ""
	for _, want := range []string{"a", "b"} {
		var e provisionrv1.Event
		events := c.listen("/v1/events:watch?fieldSelector=reason=PoolCreated", id)
		if events.read(&e); e.Pool != want {
			t.Errorf("after %q: got %v, want pool %s", id, &e, want)
		}
		id = events.id
	}
}
