package cloudinit

// settingsFor returns the lines of user-data that depend on the kind of provider. These settings are not given to all providers, for
// two reasons. Generating an RSA key slows the boot. And EC2 rejects a retried launch whose user-data differs, which would happen if an
// earlier release had made the first attempt.
func settingsFor(providerKind string) string {
	const hostKeyTypes = "ssh_genkeytypes: [ed25519]\n"
	switch providerKind {
	case "azure":
		// Azure's guest agent (WALinuxAgent) says that the machine is not ready until it has an RSA host key. After half an hour it reports
		// that the provisioning has failed (pa/provision/cloudinit.py).
		//
		// It also restarts the network when the host name changes (ga/env.py). On RHEL and its rebuilds cloud-init would set the full name,
		// which our agent then shortens.
		return "ssh_genkeytypes: [ed25519, rsa]\nprefer_fqdn_over_hostname: false\n"
	case "openstack":
		// A flavor's ephemeral disk is mounted by the label that Nova gives it (nova/virt/libvirt/driver.py, _create_image). Otherwise
		// cloud-init writes the name that Nova predicts, such as /dev/sdb, into /etc/fstab. On a SCSI bus any disk can get that name, and a
		// data disk would then be mounted at /mnt as scratch space.
		//
		// cloud-init mounts nothing if no disk has the label (cloudinit/config/cc_mounts.py, sanitize_devname).
		return hostKeyTypes + "device_aliases: {ephemeral0: /dev/disk/by-label/ephemeral0}\n"
	}
	return hostKeyTypes
}
