package vsphere

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// listPage is the most objects in one response.
	listPage = 250
	// Polling of a task or a virtual machine backs off from firstPause to longestPause.
	firstPause, longestPause = 200 * time.Millisecond, 3 * time.Second
	// maxRaces is the most retries of one operation after concurrent changes. A fault that persists longer has another cause.
	maxRaces = 5
)

type ref = types.ManagedObjectReference

// method is a function of govmomi's package methods.
type method[Request, Response any] = func(context.Context, soap.RoundTripper, *Request) (*Response, error)

func call[Q, R any](ctx context.Context, p *Provider, what string, m method[Q, R], request *Q) (response *R, err error) {
	err = p.api.do(ctx, what, func(s *session) (err error) {
		response, err = m(ctx, s, request)
		return err
	})
	return response, err
}

// taskResponse is the response of every method that starts a task.
type taskResponse = struct {
	Returnval ref `xml:"returnval" json:"returnval"`
}

// runTask starts a vCenter task, waits for it and returns its result. It polls instead of waiting for updates, because an interrupted
// wait would leak a property collector in the session.
func runTask[Q any, R ~taskResponse](ctx context.Context, p *Provider, what string, m method[Q, R], request *Q) (result any, err error) {
	response, err := call(ctx, p, what, m, request)
	if err != nil {
		return nil, err
	}
	err = provider.Await(ctx, firstPause, longestPause, func() (bool, error) {
		task, err := p.read(ctx, what, taskResponse(*response).Returnval, "info")
		if err != nil {
			return false, provider.Uncertain(err)
		}
		info := get[types.TaskInfo](task, "info")
		if info.Error != nil {
			return false, classify(reportedFault{*info.Error}, what)
		}
		result = info.Result
		return info.State == types.TaskInfoStateSuccess, nil
	})
	return result, err
}

// repeatUntilDone calls step until it is done or fails. Each step reads a virtual machine and makes the next change, so a step that
// conflicts with a concurrent change is simply retried.
func repeatUntilDone(ctx context.Context, step func() (done bool, err error)) error {
	races := 0
	return provider.Await(ctx, firstPause, longestPause, func() (bool, error) {
		done, err := step()
		if isRace(err) && races < maxRaces {
			races++
			return false, nil
		}
		return done, err
	})
}

// object is a vSphere managed object with the properties that were retrieved for it, by path.
type object struct {
	ref        ref
	properties map[string]any
}

// get returns a property of o, or the zero value if it is missing or is not a T.
func get[T any](o object, path string) T {
	value, _ := o.properties[path].(T)
	return value
}

// text returns a string, an enumeration or an entry of extraConfig.
func (o object) text(path string) string {
	switch value := o.properties[path].(type) {
	case nil:
		return ""
	case types.OptionValue:
		text, _ := value.Value.(string)
		return text
	default:
		return fmt.Sprint(value)
	}
}

// name returns the object's display name. It undoes the API's escaping of slashes and percent signs.
func (o object) name() string {
	if name, err := url.PathUnescape(o.text("name")); err == nil {
		return name
	}
	return o.text("name")
}

// read returns the properties of one object.
func (p *Provider) read(ctx context.Context, what string, of ref, paths ...string) (object, error) {
	all, err := p.retrieve(ctx, what, of, nil, types.PropertySpec{Type: of.Type, PathSet: paths})
	if err != nil {
		return object{}, err
	}
	return all[0], nil
}

// readTree returns the properties of a folder or datacenter and of all objects below it. It does not descend into other datacenters.
func (p *Provider) readTree(ctx context.Context, what string, top ref, properties ...types.PropertySpec) ([]object, error) {
	// Each step is an object type and the property to follow from it. The steps refer to each other by name, which makes the traversal
	// recursive.
	steps := [][2]string{{"Folder", "childEntity"}}
	if top.Type == "Datacenter" {
		steps = append(steps, [][2]string{
			{"Datacenter", "vmFolder"}, {"Datacenter", "hostFolder"}, {"Datacenter", "datastoreFolder"}, {"Datacenter", "networkFolder"},
			{"ComputeResource", "resourcePool"}, {"ResourcePool", "resourcePool"},
		}...)
	}
	var references, traversals []types.BaseSelectionSpec
	for _, step := range steps {
		if step[0] != "Datacenter" {
			references = append(references, &types.SelectionSpec{Name: step[0] + step[1]})
		}
	}
	for _, step := range steps {
		traversals = append(traversals, &types.TraversalSpec{
			SelectionSpec: types.SelectionSpec{Name: step[0] + step[1]}, Type: step[0], Path: step[1], Skip: new(false), SelectSet: references,
		})
	}
	return p.retrieve(ctx, what, top, traversals, append(properties, entitySpec("Folder"))...)
}

// entitySpec selects the name, the parent and the given properties of a type of object.
func entitySpec(kind string, paths ...string) types.PropertySpec {
	return types.PropertySpec{Type: kind, PathSet: append([]string{"name", "parent"}, paths...)}
}

// retrieve returns all pages of a query. It fails if the start object could not be read. That needs an explicit check, because vCenter
// reports an expired session or a missing permission as a successful response with a fault on each property.
func (p *Provider) retrieve(
	ctx context.Context, what string, start ref, steps []types.BaseSelectionSpec, properties ...types.PropertySpec,
) (all []object, err error) {
	filter := types.PropertyFilterSpec{
		ObjectSet: []types.ObjectSpec{{Obj: start, Skip: new(false), SelectSet: steps}}, PropSet: properties,
	}
	err = p.api.do(ctx, what, func(s *session) error {
		contents, err := retrievePages(ctx, s, filter)
		if err != nil {
			return err
		}
		all = make([]object, len(contents))
		for n, content := range contents {
			if all[n], err = objectOf(content, content.Obj == start); err != nil {
				return err
			}
		}
		if !slices.ContainsFunc(all, func(o object) bool { return o.ref == start }) {
			return fmt.Errorf("the vCenter says nothing about %s", start.Value)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// objectOf converts a query result, and fails if a property could not be read. Unless essential is set, it tolerates an object that the
// account may not read, or that is being created or deleted.
func objectOf(content types.ObjectContent, essential bool) (object, error) {
	o := object{content.Obj, map[string]any{}}
	for _, property := range content.PropSet {
		o.properties[property.Name] = property.Val
	}
	for _, missing := range content.MissingSet {
		switch missing.Fault.Fault.(type) {
		case *types.InvalidProperty: // an entry that extraConfig lacks
		case *types.NoPermission, *types.ManagedObjectNotFound:
			if essential {
				return o, reportedFault{missing.Fault}
			}
		default:
			return o, reportedFault{missing.Fault}
		}
	}
	return o, nil
}

func retrievePages(ctx context.Context, s *session, filter types.PropertyFilterSpec) ([]types.ObjectContent, error) {
	collector := s.ServiceContent.PropertyCollector
	first, err := methods.RetrievePropertiesEx(ctx, s, &types.RetrievePropertiesEx{
		This: collector, SpecSet: []types.PropertyFilterSpec{filter}, Options: types.RetrieveOptions{MaxObjects: listPage},
	})
	if err != nil || first == nil || first.Returnval == nil {
		return nil, err
	}
	all := first.Returnval.Objects
	for token := first.Returnval.Token; token != ""; {
		next, err := methods.ContinueRetrievePropertiesEx(ctx, s, &types.ContinueRetrievePropertiesEx{This: collector, Token: token})
		if err != nil {
			return nil, err
		}
		all = append(all, next.Returnval.Objects...)
		token = next.Returnval.Token
	}
	return all, nil
}
