# Sidekiq with a backlog: see run.sh.
require "sidekiq"
require "sidekiq/api"
require "sidekiq/scheduled"
require "timeout"

JOB_COUNT = Integer(ENV.fetch("JOB_COUNT"))
# Jobs that are delayed, fail or expire in one phase, and that a worker holds when it ends.
WORKED_COUNT = [JOB_COUNT / 15, 1000].min
HELD_COUNT = [JOB_COUNT / 10, 50].min
PAYLOAD = "x" * 1500
WAIT_SECONDS_MAX = 600

Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::ERROR
Sidekiq.redis = {network_timeout: WAIT_SECONDS_MAX, size: HELD_COUNT + 5}

# The first jobs fail. All others hang, so a worker takes a known number.
class BacklogJob
  include Sidekiq::Job
  sidekiq_retry_in { 3600 }

  def perform(index, _payload)
    raise "this run fails" if index < WORKED_COUNT
    $stdout.syswrite "holds #{index}\n"
    sleep
  end
end

return if Sidekiq.server?

def phase(name)
  begun_at = Time.now
  yield
  $stdout.syswrite format("%s %.2f\n", name, Time.now - begun_at)
end

def expect(found, expected)
  raise "expected #{expected.inspect[0, 200]}, found #{found.inspect[0, 200]}" unless found == expected
end

def push(indexes, options = {})
  indexes.each_slice(1000) do |slice|
    Sidekiq::Client.push_bulk(options.merge("class" => BacklogJob, "args" => slice.map { |index| [index, PAYLOAD] }))
  end
end

# Runs a worker until each of its threads holds a job, then sends it the signal. Returns these jobs.
def work_until(signal)
  IO.popen(["sidekiq", "--require", File.expand_path(__FILE__), "--concurrency", HELD_COUNT.to_s, "--timeout", "1"]) do |worker|
    Timeout.timeout(WAIT_SECONDS_MAX) { Array.new(HELD_COUNT) { Integer(worker.readline.delete_prefix("holds ")) } }
  ensure
    Process.kill(signal, worker.pid)
    $stderr.write worker.read
  end
end

queue = Sidekiq::Queue.new
lost = []

phase "fill" do
  push(0...JOB_COUNT - WORKED_COUNT)
  expect queue.size, JOB_COUNT - WORKED_COUNT
end

phase "schedule" do
  push(JOB_COUNT - WORKED_COUNT...JOB_COUNT, "at" => Time.now.to_f + 0.1)
  expect Sidekiq::ScheduledSet.new.size, WORKED_COUNT
  sleep 0.2
end

phase "fall_due" do
  # Workers make this call every few seconds.
  Sidekiq::Scheduled::Enq.new.enqueue_jobs
  expect [queue.size, Sidekiq::ScheduledSet.new.size], [JOB_COUNT, 0]
end

phase "retry" do
  # A worker that is told to end puts its jobs back.
  work_until "TERM"
  expect [queue.size, Sidekiq::RetrySet.new.size], [JOB_COUNT - WORKED_COUNT, WORKED_COUNT]
  Sidekiq::RetrySet.new.retry_all
  expect [queue.size, Sidekiq::RetrySet.new.size], [JOB_COUNT, 0]
end

phase "kill" do
  # Sidekiq loses the jobs of a killed worker, with Redis too.
  lost = work_until "KILL"
  expect queue.size, JOB_COUNT - HELD_COUNT
end

phase "list_all" do
  expect queue.map(&:args).sort, ((0...JOB_COUNT).to_a - lost).map { |index| [index, PAYLOAD] }
end

phase "expire" do
  dead = Sidekiq::DeadSet.new
  *old, recent = queue.first(WORKED_COUNT + 1).map(&:value)
  old.each { |job| dead.kill(job) }
  expect dead.size, WORKED_COUNT
  sleep 1.1
  Sidekiq.options[:dead_timeout_in_seconds] = 1
  dead.kill(recent)
  expect dead.map(&:value), [recent]
end

phase "empty" do
  queue.clear
  expect [queue.size, Sidekiq::Queue.all], [0, []]
end
