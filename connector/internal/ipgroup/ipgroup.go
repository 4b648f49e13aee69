// Package ipgroup decides which client addresses count as one source for limits that apply to each address.
package ipgroup

import "net/netip"

// Of returns the address that stands for the group of addr: an IPv4 address itself, or the /64 network of an IPv6
// address, because a single host usually controls a whole /64. An IPv4-mapped address counts as IPv4, and a zone is
// ignored. The zero Addr is returned unchanged.
func Of(addr netip.Addr) netip.Addr {
	if addr = addr.Unmap(); !addr.Is6() {
		return addr
	}
	return netip.PrefixFrom(addr, 64).Masked().Addr()
}
