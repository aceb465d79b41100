package azure

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestDisksBeyondAzuresLimitsAreRefused(t *testing.T) {
	inLab(t, func(l *lab) {
		// Every value is exactly at Azure's limit, so Resolve succeeds.
		h := l.wish.Hardware
		h.DiskGib = 4095
		h.Disks = []*provisionrv1.Disk{{SizeGib: 32767}, {Type: "PremiumV2_LRS", SizeGib: 65536, Iops: 80000}}
		l.offer()
		// Exceeding any one limit gives an error that names the field.
		for field, value := range map[string]*uint32{
			"diskGib": &h.DiskGib, "disks[0].sizeGib": &h.Disks[0].SizeGib,
			"disks[1].sizeGib": &h.Disks[1].SizeGib, "disks[1].iops": &h.Disks[1].Iops,
		} {
			*value++
			l.wantResolveError(provider.Invalid, field)
			*value--
		}
	})
}

func TestChoiceNamesItsTemporaryDisk(t *testing.T) {
	for megabytes, want := range map[string]string{"0": "", "76800": "/mnt"} {
		offer := &provisionrv1.Offer{}
		vmSize := size{zones: []string{"1"}, capabilities: map[string]string{"MaxResourceVolumeMB": megabytes}}
		offerInputs{}.addChoices(offer, vmSize, provider.MachineType{}, false)
		if got := offer.Choices[0].Extra[provider.ExtraTemporaryDisk]; got != want {
			t.Errorf("with %s MB: got %q, want %q", megabytes, got, want)
		}
	}
}
