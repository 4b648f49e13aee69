package backup

import "github.com/natstomp/natstomp/bridge"

// checkDefaultHost returns an error if the restore would give the backup's messages to the clients of another virtual
// host, unless the operator has allowed it to replace that host's name.
func (r *restoration) checkDefaultHost() error {
	if r.file.DefaultHost == "" || r.options.Replace {
		return nil
	}
	name, err := r.cfg.Bridge.DefaultHostName()
	if err != nil || name == "" || name == r.file.DefaultHost {
		return err
	}
	return refusef("the default virtual host is named %.100q in the backup, but %.100q on this server; use --replace to rename it",
		r.file.DefaultHost, name)
}

// restoreDefaultHost gives the default virtual host the name that it has in the backup, if any.
func (r *restoration) restoreDefaultHost() error {
	if r.file.DefaultHost == "" {
		return nil
	}
	name, err := r.cfg.Bridge.NameDefaultHost(r.file.DefaultHost)
	if err != nil || name == r.file.DefaultHost {
		return err
	}
	if err := r.deleteStream(bridge.DefaultHostStreamName); err != nil {
		return err
	}
	r.cfg.Bridge.ForgetDefaultHostName()
	_, err = r.cfg.Bridge.NameDefaultHost(r.file.DefaultHost)
	return err
}
