# Sidekiq by Sentinel and with TLS. The worker appends each job's number to $JOB_LOG.
# With two arguments it enqueues jobs until the first file exists, and then writes their count to the second.
# With the argument `master` it prints the host that Sentinel names.
require "openssl"
require "sidekiq"

Sidekiq.logger.level = Logger::WARN
Redis.silence_deprecations = true
sentinels = ENV.fetch("SENTINELS").split.map { |address| %i[host port].zip(address.split(":")).to_h }
Sidekiq.redis = {
  url: "redis://mymaster", role: :master, sentinels: sentinels, password: ENV["REDIS_PASSWORD"],
  ssl: true, ssl_params: { ca_file: ENV.fetch("RINGCASK_TLS_CA") }, network_timeout: 10
}

class NumberedJob
  include Sidekiq::Job

  def perform(number)
    File.write(ENV.fetch("JOB_LOG"), "#{number}\n", mode: "a")
  end
end

# Sidekiq's BRPOP loses a job if its server is killed between the pop and the reply, as it does with Redis. While the file
# $JOB_LOG.keep exists, a pop therefore moves its job to a list, as reliable queues do. A job that the store loses is not there.
module KeepingFetch
  def retrieve_work
    return super unless File.exist?("#{ENV.fetch("JOB_LOG")}.keep")

    job = Sidekiq.redis { |redis| redis.brpoplpush("queue:default", "taken", timeout: 2) }
    Sidekiq::BasicFetch::UnitOfWork.new("queue:default", job) if job
  end
end

# Enqueues the jobs again that were taken and have not run.
def requeue_taken_jobs
  taken = Sidekiq.redis { |redis| redis.lrange("taken", 0, -1) }.map { |job| Sidekiq.load_json(job)["args"][0] }
  unanswered = taken - File.readlines(ENV.fetch("JOB_LOG")).map(&:to_i)
  puts "of #{taken.size} kept jobs, these had not run: #{unanswered}"
  unanswered.each { |number| NumberedJob.perform_async(number) }
end

if Sidekiq.server?
  require "sidekiq/fetch"
  Sidekiq::BasicFetch.prepend(KeepingFetch)
  return
end

if ARGV == ["master"]
  Sidekiq.redis { |redis| puts redis.ping && redis.connection[:host] }
  exit
end

count = 0
until File.exist?(ARGV[0])
  begin
    NumberedJob.perform_async(count)
    count += 1
  rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError, SocketError => error
    warn error.message
  end
  sleep 0.02
end
requeue_taken_jobs if File.exist?("#{ENV.fetch("JOB_LOG")}.keep")
File.write(ARGV[1], count)
