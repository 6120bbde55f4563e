// Package gocronlock coordinates github.com/go-co-op/gocron/v2 schedulers so that
// each job runs on one of them at a time.
//
// # Running each occurrence once
//
// gocron does not tell a locker which occurrence is due, so a job that must not repeat uses no
// distributed locker. It takes its lock inside the job, with a schedule from package schedule:
//
//	due, err := schedule.Parse("0 3 * * *", "Europe/Berlin")
//	s.NewJob(gocron.CronJob(due.String(), false), gocron.NewTask(func(ctx context.Context) {
//		_, err := client.Locker().RunOnceForSchedule(ctx, "billing", due, bill, holdfast.SkipRunning())
//		…
//	}))
//
// # Jobs that may repeat
//
// A [Locker] suits a job that does whatever work is left. gocron releases the lock when a run
// ends, so a short job can run on every scheduler in turn.
//
//	locker := gocronlock.Fenced(client.Locker())
//	s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//	s.NewJob(gocron.DurationJob(time.Minute),
//		gocron.NewTask(locker.Task("outbox", sendUnsentMail)), gocron.WithName("outbox"))
//
// Use [Efficiency] if overlapping runs are merely wasteful, and [Fenced] if they could
// corrupt data. gocron neither passes a token to a job nor tells it of a lost lock.
// [Locker.Task] does both: it passes the grant and a context that ends with the lock.
//
// # Failures
//
// gocron drops a job's error unless the job has a listener for it. This package therefore logs
// a lock that cannot be acquired or released, a lost lock, the error of a task, and a task whose
// job has another name. It uses the locker's Logger, or else slog's default logger. A failure
// that repeats is logged once a minute. A lock that another run holds is not a failure.
//
// # Keeping a minimum interval
//
// A gocron.DurationJob counts from the start of its scheduler, so with a plain locker it runs
// on every replica in turn. Use an [Elector], or the option OncePer with the job's period.
//
// A locker with the option OncePer keeps the lock closed for 0.9 of that period from
// the grant. Do not use it for a calendar, because a late run cancels the next one.
//
// With RetryFailed, the lock stays open after a run that failed or that gocron
// skipped after locking. This requires [Locker.Task], which reports the result; any other
// job is refused, and that is logged. For jobs with different periods, use separate lockers
// with gocron.WithDistributedJobLocker. Other engines reject OncePer.
//
// # Running all jobs on a primary
//
// An [Elector] runs all jobs on the elected primary. gocron then uses no locker, so a
// tick during a handover may run twice or not at all.
package gocronlock
