package vspheretest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
	"github.com/vmware/govmomi/vmdk"
)

// timer is a delayed change. No goroutine waits for it: f runs at the start of the first request after the time at.
type timer struct {
	at time.Time
	f  func()
}

func (t timer) fireIfDue() bool {
	due := !time.Now().Before(t.at)
	if due {
		t.f()
	}
	return due
}

// intercept makes govmomi's simulator behave more like a real vCenter. It runs before the simulator handles a call, and can reject the
// call, redirect it to another object, or schedule a correction for when the call's task has finished.
func (s *Server) intercept(ctx *simulator.Context, call *simulator.Method) (mo.Reference, types.BaseMethodFault) {
	if ctx.Session == nil {
		return nil, nil
	}
	if s.cloning[call.This] != nil {
		return nil, &types.TaskInProgress{}
	}
	vm, _ := s.objects.Get(call.This).(*simulator.VirtualMachine)
	// onTaskSuccess schedules f for when this call's task has succeeded. That is the next task to be created, unless a fault is
	// injected.
	last := s.lastTask()
	onTaskSuccess := func(f func(*simulator.Task)) {
		s.afterTasks = append(s.afterTasks, func() {
			tasks := s.tasks()
			if n := slices.Index(tasks, last) + 1; n < len(tasks) {
				if task := s.objects.Get(tasks[n]).(*simulator.Task); task.Info.Error == nil {
					f(task)
				}
			}
		})
	}
	switch request := call.Body.(type) {
	case *types.Logout:
		delete(s.sessions, ctx.Session.Key)
	case *types.HasPrivilegeOnEntities:
		call.This.Value = "strict" // otherwise the session would use the simulator's own AuthorizationManager
		return &authorization{s.Denied}, nil
	case *types.CloneVM_Task:
		onTaskSuccess(func(task *simulator.Task) { s.delayClone(task, request) })
	case *types.ReconfigVM_Task:
		if vm != nil && cmp.Or(request.Spec.ChangeVersion, vm.Config.ChangeVersion) != vm.Config.ChangeVersion {
			return nil, &types.ConcurrentAccess{}
		}
		onTaskSuccess(func(*simulator.Task) { s.afterReconfigure(ctx, vm, request) })
	case *types.SearchDatastore_Task:
		onTaskSuccess(func(task *simulator.Task) {
			s.fillDiskCapacities(ctx, task.Info.Result.(types.HostDatastoreBrowserSearchResults))
		})
	case *types.PowerOnVM_Task:
		onTaskSuccess(func(*simulator.Task) { s.boot(vm) })
	case *types.ShutdownGuest:
		if s.RealGuests && vm != nil && vm.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOn {
			s.updateMachine(vm.Self, func(m *Machine) { m.AskedToShutDown = true })
			call.This = new(guestTools).Reference()
			return new(guestTools), nil
		}
	case *types.Destroy_Task:
		file := s.serialFile(vm)
		if _, err := os.Stat(file); err == nil {
			onTaskSuccess(func(*simulator.Task) { touch(file) })
		}
	case *types.ResetVM_Task:
		onTaskSuccess(func(*simulator.Task) { s.updateMachine(vm.Self, func(m *Machine) { m.Resets++ }) })
	}
	return nil, nil
}

// delayClone makes a finished clone task appear to run for CloneTime. Until then, the new VM has no configuration.
func (s *Server) delayClone(task *simulator.Task, request *types.CloneVM_Task) {
	vm := s.objects.Get(task.Info.Result.(types.ManagedObjectReference)).(*simulator.VirtualMachine)
	s.updateMachine(vm.Self, func(m *Machine) { m.Clone = request })
	done := task.Info
	s.cloning[vm.Self], vm.Config = vm.Config, &types.VirtualMachineConfigInfo{}
	task.Info.State, task.Info.Result = types.TaskInfoStateRunning, nil
	s.timers = append(s.timers, timer{time.Now().Add(s.CloneTime), func() {
		task.Info, vm.Config = done, s.cloning[vm.Self]
		delete(s.cloning, vm.Self)
	}})
}

// afterReconfigure gives a VM a new changeVersion, and writes the sizes of edited disks to their descriptor files.
func (s *Server) afterReconfigure(ctx *simulator.Context, vm *simulator.VirtualMachine, request *types.ReconfigVM_Task) {
	// The simulator uses the time as the version, but virtual time may not have advanced.
	s.serial++
	vm.Config.ChangeVersion = fmt.Sprint(s.serial)
	for _, change := range request.Spec.DeviceChange {
		spec := change.GetVirtualDeviceConfigSpec()
		if disk, ok := spec.Device.(*types.VirtualDisk); ok && spec.Operation == types.VirtualDeviceConfigSpecOperationEdit {
			descriptor, path := s.descriptor(ctx, disk.Backing.(*types.VirtualDiskFlatVer2BackingInfo).FileName)
			descriptor.Extent[0].Size = disk.CapacityInBytes / vmdk.SectorSize
			s.objects.FileManager().SaveDiskDescriptor(ctx, descriptor, path)
		}
	}
}

func (s *Server) fillDiskCapacities(ctx *simulator.Context, found types.HostDatastoreBrowserSearchResults) {
	for _, file := range found.File {
		if disk, ok := file.(*types.VmDiskFileInfo); ok {
			descriptor, _ := s.descriptor(ctx, found.FolderPath+"/"+disk.Path)
			disk.CapacityKb = descriptor.Capacity() >> 10
		}
	}
}

func (s *Server) descriptor(ctx *simulator.Context, file string) (*vmdk.Descriptor, string) {
	descriptor, path, fault := s.objects.FileManager().DiskDescriptor(ctx, new(s.objects.Any("Datacenter").Reference()), file)
	if fault != nil {
		panic(fmt.Sprintf("the simulator cannot read its disk %s: %T", file, fault))
	}
	return descriptor, path
}

// boot simulates a guest's start. BootTime after its first start, the guest reports its addresses: first that of an internal bridge,
// and then, for its network card, a link-local address and a DHCP lease in 10.88.0.0/16.
func (s *Server) boot(vm *simulator.VirtualMachine) {
	bootedBefore := false
	s.updateMachine(vm.Self, func(m *Machine) {
		bootedBefore = m.Booted
		m.Booted = true
		m.AskedToShutDown = false
		m.Starts++
	})
	if file := s.serialFile(vm); file != "" {
		touch(file)
	}
	if bootedBefore {
		return // It keeps its lease.
	}
	s.serial++
	lease := fmt.Sprintf("10.88.%d.%d", 1+s.serial/250, 1+s.serial%250)
	if s.RealGuests {
		s.updateMachine(vm.Self, func(m *Machine) { lease = m.StaticAddress().Addr().String() })
	}
	s.timers = append(s.timers, timer{time.Now().Add(s.BootTime), func() {
		vm.Guest.Net = []types.GuestNicInfo{
			{DeviceConfigId: -1, IpAddress: []string{"172.17.0.1"}}, {DeviceConfigId: 4000, IpAddress: []string{"fe80::1", lease}},
		}
	}})
}

// serialFile returns the local path of the file that a virtual machine's serial port writes to, or "".
func (s *Server) serialFile(vm *simulator.VirtualMachine) string {
	if vm == nil {
		return ""
	}
	for _, device := range vm.Config.Hardware.Device {
		if backing, ok := device.GetVirtualDevice().Backing.(*types.VirtualSerialPortFileBackingInfo); ok {
			_, name, _ := strings.Cut(backing.FileName, "] ")
			return filepath.Join(s.objects.Any("Datastore").(*simulator.Datastore).Summary.Url, name)
		}
	}
	return ""
}

func touch(file string) {
	if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
		panic(err)
	}
}

// authorization is an AuthorizationManager that grants all privileges except the denied ones.
type authorization struct{ denied []string }

func (*authorization) Reference() types.ManagedObjectReference {
	return types.ManagedObjectReference{Type: "AuthorizationManager", Value: "strict"}
}

// HasPrivilegeOnEntities is called by the simulator.
func (a *authorization) HasPrivilegeOnEntities(request *types.HasPrivilegeOnEntities) soap.HasFault {
	answer := new(simulator.AuthorizationManager).HasPrivilegeOnEntities(request).(*methods.HasPrivilegeOnEntitiesBody)
	for _, entity := range answer.Res.Returnval {
		for n, privilege := range entity.PrivAvailability {
			entity.PrivAvailability[n].IsGranted = !slices.Contains(a.denied, privilege.PrivId)
		}
	}
	return answer
}
