//! Control frame kinds.

use super::super::frame::FrameKind;

/// Frames outside a transaction that, unlike `Ack`, need no proof token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ControlKind {
    /// See [`FrameKind::Hello`].
    Hello,
    /// See [`FrameKind::Welcome`].
    Welcome,
    /// See [`FrameKind::Refuse`].
    Refuse,
    /// See [`FrameKind::SyncBegin`].
    SyncBegin,
    /// See [`FrameKind::Handover`].
    Handover,
    /// See [`FrameKind::HandoverAck`].
    HandoverAck,
    /// See [`FrameKind::OutdateNotice`].
    OutdateNotice,
    /// See [`FrameKind::End`].
    End,
    /// See [`FrameKind::EndAck`].
    EndAck,
    /// See [`FrameKind::Input`].
    Input,
    /// See [`FrameKind::Call`].
    Call,
    /// See [`FrameKind::Challenge`].
    Challenge,
    /// See [`FrameKind::Heartbeat`].
    Heartbeat,
    /// See [`FrameKind::TrialState`].
    TrialState,
    /// See [`FrameKind::Trial`].
    Trial,
    /// See [`FrameKind::TrialResult`].
    TrialResult,
    /// See [`FrameKind::Prepare`].
    Prepare,
    /// See [`FrameKind::Prepared`].
    Prepared,
    /// See [`FrameKind::DiskBegin`].
    DiskBegin,
    /// See [`FrameKind::DiskCopied`].
    DiskCopied,
    /// See [`FrameKind::DiskStored`].
    DiskStored,
    /// See [`FrameKind::DefinitionRequest`].
    DefinitionRequest,
    /// See [`FrameKind::Definition`].
    Definition,
    /// See [`FrameKind::BootFileRequest`].
    BootFileRequest,
    /// See [`FrameKind::BootFile`].
    BootFile,
    /// See [`FrameKind::DriveChange`].
    DriveChange,
    /// See [`FrameKind::DriveChangeResult`].
    DriveChangeResult,
    /// See [`FrameKind::DriveChangeCommit`].
    DriveChangeCommit,
    /// See [`FrameKind::DriveChangeCancel`].
    DriveChangeCancel,
    /// See [`FrameKind::Addresses`].
    Addresses,
    /// See [`FrameKind::Follow`].
    Follow,
    /// See [`FrameKind::Candidate`].
    Candidate,
    /// See [`FrameKind::Matched`].
    Matched,
    /// See [`FrameKind::Unmatched`].
    Unmatched,
    /// See [`FrameKind::ScrubRequest`].
    ScrubRequest,
    /// See [`FrameKind::ScrubDigests`].
    ScrubDigests,
    /// See [`FrameKind::ReferenceKey`].
    ReferenceKey,
    /// See [`FrameKind::ReadRequest`].
    ReadRequest,
    /// See [`FrameKind::ReadDigests`].
    ReadDigests,
    /// See [`FrameKind::SyncPoint`].
    SyncPoint,
}

impl ControlKind {
    pub(super) fn frame_kind(self) -> FrameKind {
        match self {
            Self::Hello => FrameKind::Hello,
            Self::Welcome => FrameKind::Welcome,
            Self::Refuse => FrameKind::Refuse,
            Self::SyncBegin => FrameKind::SyncBegin,
            Self::Handover => FrameKind::Handover,
            Self::HandoverAck => FrameKind::HandoverAck,
            Self::OutdateNotice => FrameKind::OutdateNotice,
            Self::End => FrameKind::End,
            Self::EndAck => FrameKind::EndAck,
            Self::Input => FrameKind::Input,
            Self::Call => FrameKind::Call,
            Self::Challenge => FrameKind::Challenge,
            Self::Heartbeat => FrameKind::Heartbeat,
            Self::TrialState => FrameKind::TrialState,
            Self::Trial => FrameKind::Trial,
            Self::TrialResult => FrameKind::TrialResult,
            Self::Prepare => FrameKind::Prepare,
            Self::Prepared => FrameKind::Prepared,
            Self::DiskBegin => FrameKind::DiskBegin,
            Self::DiskCopied => FrameKind::DiskCopied,
            Self::DiskStored => FrameKind::DiskStored,
            Self::DefinitionRequest => FrameKind::DefinitionRequest,
            Self::Definition => FrameKind::Definition,
            Self::BootFileRequest => FrameKind::BootFileRequest,
            Self::BootFile => FrameKind::BootFile,
            Self::DriveChange => FrameKind::DriveChange,
            Self::DriveChangeResult => FrameKind::DriveChangeResult,
            Self::DriveChangeCommit => FrameKind::DriveChangeCommit,
            Self::DriveChangeCancel => FrameKind::DriveChangeCancel,
            Self::Addresses => FrameKind::Addresses,
            Self::Follow => FrameKind::Follow,
            Self::Candidate => FrameKind::Candidate,
            Self::Matched => FrameKind::Matched,
            Self::Unmatched => FrameKind::Unmatched,
            Self::ScrubRequest => FrameKind::ScrubRequest,
            Self::ScrubDigests => FrameKind::ScrubDigests,
            Self::ReferenceKey => FrameKind::ReferenceKey,
            Self::ReadRequest => FrameKind::ReadRequest,
            Self::ReadDigests => FrameKind::ReadDigests,
            Self::SyncPoint => FrameKind::SyncPoint,
        }
    }
}
