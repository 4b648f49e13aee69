package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"syscall"
	"time"
)

// maxIdleDelay limits the wait for the machine to become idle before a run.
const maxIdleDelay = 3 * time.Second

// measureFunc runs a workload several times on each broker. It returns the result of each run by the broker's name, and
// omits the brokers that cannot run the workload.
type measureFunc func(ctx context.Context, brokers []runningBroker) (map[string][]float64, error)

// runFunc puts load on a broker for the given time. It returns [errors.ErrUnsupported] if the broker cannot run the
// workload.
type runFunc[Result any] = func(ctx context.Context, b runningBroker, duration time.Duration) (Result, error)

// inTurns returns a function like [measureFunc] in which the brokers take turns run by run, so that a drift in the
// machine's speed affects all of them. A shorter first run warms up the just-in-time compilers of Java and Erlang, and
// is discarded.
func inTurns[Result any](run runFunc[Result]) func(context.Context, []runningBroker) (map[string][]Result, error) {
	return func(ctx context.Context, brokers []runningBroker) (map[string][]Result, error) {
		results := map[string][]Result{}
		for round := range 1 + *runCount {
			duration := *runDuration
			if round == 0 {
				duration /= 2
			}
			for _, b := range brokers {
				if err := waitUntilIdle(ctx); err != nil {
					return nil, err
				}
				result, err := run(ctx, b, duration)
				if err != nil && !errors.Is(err, errors.ErrUnsupported) {
					return nil, fmt.Errorf("%s: %w", b.name, err)
				}
				if err == nil && round > 0 {
					results[b.name] = append(results[b.name], result)
				}
			}
		}
		return results, nil
	}
}

// inSequence returns a [measureFunc] that lets each broker finish all of its runs before the next broker begins.
func inSequence(measure func(context.Context, runningBroker) ([]float64, error)) measureFunc {
	return func(ctx context.Context, brokers []runningBroker) (_ map[string][]float64, err error) {
		results := map[string][]float64{}
		for _, b := range brokers {
			if err := waitUntilIdle(ctx); err != nil {
				return nil, err
			}
			if results[b.name], err = measure(ctx, b); err != nil && !errors.Is(err, errors.ErrUnsupported) {
				return nil, fmt.Errorf("%s: %w", b.name, err)
			}
		}
		return results, nil
	}
}

// waitUntilIdle keeps the work that one run leaves behind out of the next one. It writes all cached data to disk, and
// waits for 100 ms in which the machine uses at most a tenth of a core. Tests replace it.
var waitUntilIdle = func(ctx context.Context) error {
	syscall.Sync()
	for start := time.Now(); time.Since(start) < maxIdleDelay; {
		before, beforeErr := readBusyTime()
		time.Sleep(100 * time.Millisecond)
		after, afterErr := readBusyTime()
		if err := errors.Join(beforeErr, afterErr, ctx.Err()); err != nil || after-before <= 10*time.Millisecond {
			return err
		}
	}
	log.Print("the machine is not idle, which may affect the next result")
	return nil
}

// readBusyTime returns the CPU time that all processes together have used since the machine started.
func readBusyTime() (time.Duration, error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var user, nice, system time.Duration // in units of 10 ms
	_, err = fmt.Sscanf(string(text), "cpu %d %d %d", &user, &nice, &system)
	return (user + nice + system) * 10 * time.Millisecond, err
}
