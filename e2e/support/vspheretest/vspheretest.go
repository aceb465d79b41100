// Package vspheretest serves govmomi's simulator of a vCenter as an http.Handler, also inside a testing/synctest bubble.
//
// The simulator's tasks sleep while they hold mutexes. A request that waits for such a mutex is not durably blocked, so virtual time
// would stand still. The server therefore takes one request at a time, and lets its tasks end before it answers.
//
// Where the simulator is laxer than a vCenter, the server corrects it:
//
//   - A clone takes time. Meanwhile its virtual machine has a name but no configuration, and rejects other tasks.
//   - A reconfiguration fails if its changeVersion is not the current one.
//   - A disk's file has the size that the disk was grown to, and a search reports it.
//   - A guest reports an address some time after it is powered on.
//   - A serial port's file appears at the first boot, and outlives its virtual machine.
//   - Datastore files require a session, privileges can be denied, and the uplink port group is marked as such.
//
// Faults come from the simulator's own injection: see [Server.Inject].
package vspheretest

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
)

// The account, and the inventory of the one datacenter.
const (
	User, Password = "provisionr@vsphere.local", "correct-horse-battery"
	Datastore      = "LocalDS_0"
	// PortGroup is a distributed port group. There is also the standard port group "VM Network".
	PortGroup = "DC0_DVPG0"
	// Cluster and OtherCluster are compute clusters.
	Cluster, OtherCluster = "DC0_C0", "DC0_C1"
	// Template has Debian 12, one processor, TemplateMiB of memory and a disk of 10 GiB.
	Template    = "base"
	TemplateMiB = 1024
)

// Getenv is a replacement for os.Getenv that supplies the account's credentials.
func Getenv(name string) string {
	return map[string]string{"VSPHERE_USER": User, "VSPHERE_PASSWORD": Password}[name]
}

// Server is a simulated vCenter. Set its fields before the first request.
type Server struct {
	// CloneTime is how long a clone takes, and BootTime how long a guest needs to report its address.
	CloneTime, BootTime time.Duration
	// Denied lists the privileges that HasPrivilegeOnEntities reports as not granted.
	Denied []string
	// RealGuests says that the test runs a guest for each machine. A machine then reports the address in its guestinfo, and when it is
	// asked to shut down, it runs until the test powers it off.
	RealGuests bool

	service *simulator.Service
	objects *simulator.Registry
	admin   *vim25.Client
	// requestLock is held during a request, and guards the fields up to mu. It is a channel so that waiting for it does not stop
	// virtual time.
	requestLock chan struct{}
	afterTasks  []func()
	timers      []timer
	cloning     map[types.ManagedObjectReference]*types.VirtualMachineConfigInfo
	sessions    map[string]bool
	serial      int

	mu       sync.Mutex
	machines map[types.ManagedObjectReference]*Machine
}

// New returns a vCenter with one template, which is removed at the end of the test.
func New(t testing.TB) *Server {
	t.Helper()
	model := simulator.VPX()
	model.Host, model.Cluster, model.ClusterHost, model.Machine = 0, 2, 1, 0
	if err := model.Create(); err != nil {
		t.Fatal(err)
	}
	s := &Server{
		service: model.Service, objects: model.Map(), requestLock: make(chan struct{}, 1), sessions: map[string]bool{},
		cloning: map[types.ManagedObjectReference]*types.VirtualMachineConfigInfo{}, machines: map[types.ManagedObjectReference]*Machine{},
	}
	t.Cleanup(model.Remove)
	s.service.Listen = &url.URL{User: url.UserPassword(User, Password)}
	s.service.RegisterSDK(s.objects)
	var err error
	if s.admin, err = vim25.NewClient(context.Background(), s.service); err != nil {
		t.Fatal(err)
	}
	for _, e := range s.objects.All("DistributedVirtualPortgroup") {
		group := e.(*simulator.DistributedVirtualPortgroup)
		group.Config.Uplink = new(strings.Contains(group.Name, "DVUplinks"))
	}
	s.objects.Handler = s.intercept
	s.AddTemplate(t, Template, "debian12_64Guest")
	return s
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer := httptest.NewRecorder()
	s.exclusively(func() {
		switch cookie, err := r.Cookie(soap.SessionCookieName); {
		case !strings.HasPrefix(r.URL.Path, "/folder/"):
			s.service.ServeMux.ServeHTTP(answer, r)
		case err != nil || !s.sessions[cookie.Value]:
			answer.WriteHeader(http.StatusUnauthorized)
		default:
			s.service.ServeDatastore(answer, r)
		}
		// The simulator sets the cookie before the status.
		for _, cookie := range answer.Result().Cookies() {
			s.sessions[cookie.Value] = true
		}
	})
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = w.Write(answer.Body.Bytes()) // the client may have left
}

// exclusively fires the due timers and calls f, with all other requests locked out. It then waits for the tasks that f has started, and
// applies the scheduled corrections.
func (s *Server) exclusively(f func()) {
	s.requestLock <- struct{}{}
	defer func() { <-s.requestLock }()
	s.timers = slices.DeleteFunc(s.timers, timer.fireIfDue)
	before := s.lastTask()
	f()
	for task := s.lastTask(); task != before; task = s.lastTask() {
		tasks := s.tasks()
		for _, ref := range tasks[slices.Index(tasks, before)+1:] {
			s.objects.Get(ref).(*simulator.Task).Wait()
		}
		before = task
	}
	for _, f := range s.afterTasks {
		f()
	}
	s.afterTasks = nil
	s.syncMachines()
}

// tasks returns the latest tasks, oldest first.
func (s *Server) tasks() []types.ManagedObjectReference {
	manager := s.objects.Get(*s.admin.ServiceContent.TaskManager).(*simulator.TaskManager)
	manager.Lock()
	defer manager.Unlock()
	return slices.Clone(manager.RecentTask)
}

func (s *Server) lastTask() types.ManagedObjectReference {
	tasks := s.tasks()
	return tasks[len(tasks)-1]
}

// Admin calls f with the client of an administrator, and waits for the tasks that it starts. f must not wait for a clone or a reset.
func (s *Server) Admin(t testing.TB, f func(*vim25.Client, *simulator.Registry) error) {
	t.Helper()
	var err error
	s.exclusively(func() { err = f(s.admin, s.objects) })
	if err != nil {
		t.Fatal(err)
	}
}

// AddTemplate adds a VM template with the same hardware as [Template]. change may alter its specification.
func (s *Server) AddTemplate(t testing.TB, name, guestID string, change ...func(*types.VirtualMachineConfigSpec)) {
	t.Helper()
	s.Admin(t, func(c *vim25.Client, objects *simulator.Registry) error {
		var devices object.VirtualDeviceList
		controller, _ := devices.CreateSCSIController("pvscsi")
		disk := devices.CreateDisk(controller.(types.BaseVirtualController), types.ManagedObjectReference{}, "")
		disk.CapacityInKB = 10 << 20
		backing := &types.VirtualEthernetCardNetworkBackingInfo{}
		backing.DeviceName = "VM Network"
		card, _ := devices.CreateEthernetCard("e1000", backing)
		spec := types.VirtualMachineConfigSpec{
			Name: name, GuestId: guestID, NumCPUs: 1, MemoryMB: TemplateMiB,
			Files: &types.VirtualMachineFileInfo{VmPathName: "[" + Datastore + "]"},
		}
		spec.DeviceChange, _ = append(devices, controller, disk, card).ConfigSpec(types.VirtualDeviceConfigSpecOperationAdd)
		for _, f := range change {
			f(&spec)
		}
		ctx, pool := context.Background(), object.NewResourcePool(c, objects.Any("ResourcePool").Reference())
		task, err := object.NewFolder(c, objects.Any("Datacenter").(*simulator.Datacenter).VmFolder).CreateVM(ctx, spec, pool, nil)
		if err != nil {
			return err
		}
		info, err := task.WaitForResult(ctx)
		if err != nil {
			return err
		}
		return object.NewVirtualMachine(c, info.Result.(types.ManagedObjectReference)).MarkAsTemplate(ctx)
	})
}

// Inject makes calls of a method fail with a fault. The first skip calls pass, and the next times calls fail; if times is 0, all
// further calls fail. It replaces any earlier fault for that method, so a nil fault removes it.
func (s *Server) Inject(method string, fault types.BaseMethodFault, skip, times int) {
	s.exclusively(func() {
		s.service.RemoveFaultRule(slices.IndexFunc(s.service.GetFaultRules(), func(r *simulator.FaultInjectionRule) bool {
			return r.MethodName == method
		}))
		s.service.AddFaultRule(&simulator.FaultInjectionRule{
			MethodName: method, ObjectType: "*", ObjectName: "*", Probability: 1, Enabled: fault != nil,
			FaultType: simulator.FaultTypeCustom, Fault: fault, SkipCount: skip, MaxCount: times,
		})
	})
}

// Sessions returns the number of open sessions.
func (s *Server) Sessions() (n int) {
	s.exclusively(func() { n = len(s.sessions) })
	return n
}

// ExpireSessions ends all sessions, as a restart of the vCenter does.
func (s *Server) ExpireSessions() {
	s.exclusively(func() {
		ctx := &simulator.Context{Session: &simulator.Session{}}
		s.objects.SessionManager().TerminateSession(ctx, &types.TerminateSession{SessionId: slices.Collect(maps.Keys(s.sessions))})
		clear(s.sessions)
	})
}

var callPattern = regexp.MustCompile(`<Body><(\w+)[^>]*><_this[^>]*>([^<]*)<`)

// Call returns the method that a request calls and the ID of its object, or "" for a download. It leaves the body to be read again.
func Call(r *http.Request) (method, this string) {
	body, _ := io.ReadAll(r.Body) // if it is cut off, the simulator refuses it
	r.Body = io.NopCloser(bytes.NewReader(body))
	return Parse(body)
}

// Parse is [Call] for a body that has been read.
func Parse(body []byte) (method, this string) {
	if found := callPattern.FindSubmatch(body); found != nil {
		return string(found[1]), string(found[2])
	}
	return "", ""
}
