# Sidekiq, which takes its address from REDIS_URL. run.sh describes the actions.
require "sidekiq"

# By default Sidekiq waits 10 to 15 seconds before it first looks for delayed jobs.
if Gem::Version.new(Sidekiq::VERSION) >= Gem::Version.new("7")
  Sidekiq.default_configuration[:poll_interval_average] = 1
else
  Sidekiq.options[:poll_interval_average] = 1
  Redis.silence_deprecations = true
end
Sidekiq.logger.level = Logger::WARN

class LoggedJob
  include Sidekiq::Job
  sidekiq_retry_in { 1 }

  def perform(name)
    log = ENV.fetch("JOB_LOG")
    File.write(log, "#{name} #{Time.now.to_f}\n", mode: "a")
    raise "the first run fails" if name == "flaky" && File.read(log).scan("flaky").one?
  end
end

return if Sidekiq.server?

exec "sidekiq", "--require", File.expand_path(__FILE__) if ARGV[0] == "work"

$stdout.sync = true
$stdin.each_line(chomp: true) do |name|
  sent_at = Time.now.to_f
  name == "delayed" ? LoggedJob.perform_in(3, name) : LoggedJob.perform_async(name)
  $stdout.write "#{name} #{sent_at}\n"
end
