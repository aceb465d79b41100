package provider

const (
	// AcceleratorKey is the key in Choice.extra under which a provider of virtual machines may name the QEMU accelerator, such as kvm.
	AcceleratorKey = "accelerator"
	// Emulation is the accelerator with which QEMU emulates the processor in software. Such machines get more time to boot.
	Emulation = "tcg"
)
