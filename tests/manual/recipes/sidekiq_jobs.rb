# Sidekiq with numbered jobs, for histories.rs. A worker appends each job's number to $JOB_LOG, and rests for $JOB_SECONDS.
# As a producer it enqueues a backlog and then one job after another, and appends each number to the file `enqueued`.
require "openssl"
require "sidekiq"

options = { url: ENV.fetch("REDIS_URL"), network_timeout: 120, ssl_params: { ca_file: ENV.fetch("RINGCASK_TLS_CA") } }
Sidekiq.configure_client { |config| config.redis = options }
Sidekiq.configure_server { |config| config.redis = options }

class NumberedJob
  include Sidekiq::Job

  def perform(number)
    File.write(ENV.fetch("JOB_LOG"), "#{number}\n", mode: "a")
    sleep Float(ENV.fetch("JOB_SECONDS"))
  end
end
return if Sidekiq.server?

BACKLOG_COUNT = 200
Sidekiq::Client.push_bulk("class" => NumberedJob, "args" => Array.new(BACKLOG_COUNT) { |number| [number] })
(BACKLOG_COUNT..).each do |number|
  NumberedJob.perform_async(number)
  File.write("enqueued", "#{number}\n", mode: "a")
  sleep 0.1
end
