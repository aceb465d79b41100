package scaling

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// monday is 08:30 in Berlin.
var monday = time.Date(2026, 1, 5, 7, 30, 0, 0, time.UTC)

// A pool needs machines for its demand (waiting jobs), plus its busy and spare machines, within Min and Max, which is 10 here. A
// schedule can raise that size. The pool does not shrink while its demand cannot be read, or while it is protected or paused.
func TestSizeNeeded(t *testing.T) {
	type (
		policy = provisionrv1.Scaling
		demand = provisionrv1.Demand
	)
	office := func(zone string) []*provisionrv1.ScheduledSize {
		return []*provisionrv1.ScheduledSize{{Size: 6, During: &provisionrv1.Window{Days: []string{"mon"}, From: "08:00", To: "18:00", Timezone: zone}}}
	}
	down := errors.New("down")
	for name, tt := range map[string]struct {
		in   Input
		want uint32
	}{
		"no work":                {Input{Policy: &policy{Min: 1, Demand: &demand{}}, Size: 5}, 1},
		"waiting plus busy":      {Input{Policy: &policy{Spare: 1, Demand: &demand{}}, Busy: 2, Demand: 3}, 6},
		"running counted once":   {Input{Policy: &policy{Demand: &demand{IncludesRunning: true}}, Busy: 2, Demand: 3}, 3},
		"source lags":            {Input{Policy: &policy{Demand: &demand{IncludesRunning: true}}, Busy: 2}, 2},
		"rounds up":              {Input{Policy: &policy{Demand: &demand{PerMachine: 4}}, Demand: 9}, 3},
		"absurd demand":          {Input{Policy: &policy{Demand: &demand{}}, Busy: 2, Demand: 1e300}, 10},
		"in the window":          {Input{Policy: &policy{Schedule: office("Europe/Berlin")}}, 6},
		"before the window":      {Input{Policy: &policy{Schedule: office("UTC")}}, 0},
		"failure keeps":          {Input{Policy: &policy{Demand: &demand{}}, Size: 7, DemandErr: down}, 7},
		"schedule despite it":    {Input{Policy: &policy{Demand: &demand{}, Schedule: office("Europe/Berlin")}, DemandErr: down}, 6},
		"unknown is not load":    {Input{Policy: &policy{Spare: 1}, Size: 3, Unknown: 3}, 3},
		"protected keeps":        {Input{Policy: &policy{}, Size: 4, Protected: true}, 4},
		"paused does not shrink": {Input{Policy: &policy{}, Size: 4, Paused: true}, 4},
	} {
		tt.in.Policy.Max = 10
		if d := Decide(tt.in, nil, monday); d.Size != tt.want {
			t.Errorf("%s: size %d (%s), want %d", name, d.Size, d.Status.GetReason(), tt.want)
		}
	}
}

// With one reading a minute, the size is the largest that was needed in the last three minutes. A failed reading needs the current
// size.
func TestShrinksToTheRecentPeak(t *testing.T) {
	const fails = -1
	in := Input{Size: 4, Policy: &provisionrv1.Scaling{Max: 10, Demand: &provisionrv1.Demand{}, ShrinkAfter: durationpb.New(3 * time.Minute)}}
	var d Decision
	var sizes []uint32
	for minute, demand := range []float64{0, 8, 0, 5, 0, fails, 0, 0, 0} {
		if in.Demand, in.DemandErr = demand, nil; demand == fails {
			in.DemandErr = errors.New("down")
		}
		d = Decide(in, d.History, monday.Add(time.Duration(minute)*time.Minute))
		in.Size, sizes = d.Size, append(sizes, d.Size)
	}
	if want := []uint32{4, 8, 8, 8, 5, 5, 5, 5, 0}; !slices.Equal(sizes, want) {
		t.Errorf("sizes %v, want %v", sizes, want)
	}
}

func TestParse(t *testing.T) {
	const refused = -1
	for _, tt := range []struct {
		answer, path string
		want         float64
	}{
		{"7\n", "", 7}, {`{"items": [{}, {}]}`, "items", 2}, {`{"r": [{"value": [1, "2.5"]}]}`, "r.0.value.1", 2.5}, {"[]", "", 0},
		{"", "", refused}, {"null", "", refused}, {"-1", "", refused}, {`"NaN"`, "", refused}, {"<html>", "", refused}, {"0 errors", "", refused},
		{"{}", "", refused}, {`{"r": []}`, "r.0", refused}, {`{"n": null}`, "n", refused}, {"false", "", refused},
	} {
		if got, err := Parse([]byte(tt.answer), tt.path); (err != nil) != (tt.want == refused) || err == nil && got != tt.want {
			t.Errorf("%q at %q: %v, %v; want %v", tt.answer, tt.path, got, err, tt.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"a": [1, "+Inf"]}`), "a.1")
	f.Fuzz(func(t *testing.T, answer []byte, path string) {
		if n, _ := Parse(answer, path); n < 0 || math.IsNaN(n) || math.IsInf(n, 0) {
			t.Errorf("returned %v", n)
		}
	})
}

func TestFetch(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		switch {
		case r.URL.Path == "/moved":
			http.Redirect(w, r, "/", http.StatusFound)
		case r.URL.Path == "/echo":
			fmt.Fprint(w, r.Header.Get("Authorization"))
		case r.Header.Get("Authorization") == "Bearer hunter2", user == "ann" && password == "hunter2":
			fmt.Fprint(w, 3)
		default:
			http.Error(w, "0", http.StatusForbidden)
		}
	}))
	defer server.Close()
	for _, tt := range []struct{ path, user, want string }{
		{"/", "", "3 <nil>"}, {"/", "ann", "3 <nil>"}, {"/", "bob", "403 Forbidden"}, {"/moved", "", "302 Found"}, {"/echo", "", "neither a number"},
	} {
		got := fmt.Sprint(Fetch(t.Context(), &provisionrv1.Demand{Url: server.URL + tt.path, User: tt.user}, "hunter2\n"))
		if !strings.Contains(got, tt.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s as %q: %s, want %s", tt.path, tt.user, got, tt.want)
		}
	}
}

// The pool needs 8 machines, but has a ceiling of 3. A smaller pool grows to 3, and a larger pool keeps its size.
func TestCeilingStopsGrowthAndShrinksNothing(t *testing.T) {
	for size, want := range map[uint32]uint32{1: 3, 5: 5} {
		in := Input{Policy: &provisionrv1.Scaling{Max: 10, Spare: 8}, Size: size, Ceiling: new(uint32(3))}
		if got := Decide(in, nil, time.Now()).Size; got != want {
			t.Errorf("from %d: got %d, want %d", size, got, want)
		}
	}
}
