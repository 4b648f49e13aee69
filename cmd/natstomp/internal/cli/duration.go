package cli

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/natstomp/natstomp/connector/config"
)

// DurationVar is like flags.DurationVar, but the flag has the syntax of [config.ParseDuration], which includes days.
func DurationVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	flags.Var((*durationValue)(p), name, usage)
}

// durationValue implements pflag.Value.
type durationValue time.Duration

func (d *durationValue) Type() string { return "duration" }

func (d *durationValue) String() string {
	if *d == 0 {
		return "0" // The help omits this default.
	}
	return config.FormatDuration(time.Duration(*d))
}

func (d *durationValue) Set(text string) error {
	value, err := config.ParseDuration(text)
	*d = durationValue(value)
	return err
}
