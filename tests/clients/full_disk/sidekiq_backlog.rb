# Sidekiq on a full disk. `fill` enqueues jobs until one is refused, and prints how many were taken.
# `add FIRST COUNT` enqueues so many small jobs. `work` appends each job's number to $JOB_LOG.
require "sidekiq"

# Its heartbeats are refused while the disk is full, as Redis refuses them at `maxmemory`.
Sidekiq.logger.level = Logger::FATAL
Redis.silence_deprecations = true

class BacklogJob
  include Sidekiq::Job

  def perform(number, _payload)
    File.write(ENV.fetch("JOB_LOG"), "#{number}\n", mode: "a")
  end
end

return if Sidekiq.server?

exec "sidekiq", "--require", File.expand_path(__FILE__) if ARGV[0] == "work"

if ARGV[0] == "add"
  Integer(ARGV[2]).times { |index| BacklogJob.perform_async(Integer(ARGV[1]) + index, "p" * 200) }
  exit
end

count = 0
begin
  loop do
    BacklogJob.perform_async(count, "p" * 20_000)
    count += 1
  end
rescue Redis::CommandError => error
  raise unless error.message.include?("OOM")
end
puts count
